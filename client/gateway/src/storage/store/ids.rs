//! Binds the [identifiers](crate::model::MailId) to statements, and reads them from rows, as text.

use sqlx::any::{AnyTypeInfo, AnyValueRef};
use sqlx::encode::IsNull;
use sqlx::error::BoxDynError;
use sqlx::{Any, Database, Decode, Encode, Type};

use crate::model::{Exchange, MailId, MailingId, PickupLink};

macro_rules! stored_as_text {
    ($($name:ident::$text:ident),*) => {$(
        impl Type<Any> for $name {
            fn type_info() -> AnyTypeInfo {
                <str as Type<Any>>::type_info()
            }
        }

        impl Encode<'_, Any> for $name {
            fn encode_by_ref(&self, buffer: &mut <Any as Database>::ArgumentBuffer) -> Result<IsNull, BoxDynError> {
                Encode::<Any>::encode(self.$text(), buffer)
            }
        }

        impl Decode<'_, Any> for $name {
            fn decode(value: AnyValueRef<'_>) -> Result<Self, BoxDynError> {
                <String as Decode<Any>>::decode(value).map(Self::new)
            }
        }
    )*};
}

stored_as_text!(MailId::as_str, Exchange::as_str, MailingId::as_str, PickupLink::expose_secret);
