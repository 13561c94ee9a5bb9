//! The identifiers of mails and mailings. Each has a type of its own, so that a mix-up does not compile.
//!
//! None of them dereferences to `str`. Text that could be any of them, such as a search, stays `&str` until it is
//! resolved. `store::ids` binds them to statements and reads them from rows.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Declares identifiers that may be shown. Each is formatted and serialized exactly as its text is.
macro_rules! identifiers {
    ($($(#[$comment:meta])* $name:ident;)*) => {$(
        $(#[$comment])*
        #[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(String);

        impl $name {
            /// Accepts any text: a malformed identifier matches no row.
            pub(crate) fn new(text: impl Into<String>) -> Self {
                Self(text.into())
            }

            pub(crate) fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(&self.0, f)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Debug::fmt(&self.0, f)
            }
        }
    )*};
}

identifiers! {
    /// The gateway's id for a mail that a customer has sent: 32 hexadecimal digits.
    MailId;
    /// The id by which the cluster and both parties know a mail: 64 hexadecimal digits. It names the mail's files.
    Exchange;
    /// A mailing's id: `m` and 32 hexadecimal digits.
    MailingId;
}

impl From<fairpost::ExchangeId> for Exchange {
    fn from(id: fairpost::ExchangeId) -> Self {
        Self(id.to_string())
    }
}

/// The secret part of the link to a recipient's page: 32 hexadecimal digits. Anyone who knows it can see sender and
/// recipient, and request a one-time code. So it has no `Display`, and its `Debug` hides it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct PickupLink(String);

impl PickupLink {
    pub(crate) fn new(secret: impl Into<String>) -> Self {
        Self(secret.into())
    }

    /// The text, for a URL or a key in the database. It must not be logged.
    pub(crate) fn expose_secret(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for PickupLink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PickupLink(..)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_does_not_print_its_secret() {
        let link = PickupLink::new("5ec2e7");
        assert_eq!(link.expose_secret(), "5ec2e7");
        assert!(!format!("{link:?} {link:#?}").contains("5ec2e7"));
    }

    #[test]
    fn an_identifier_is_formatted_and_serialized_as_its_text() {
        let id = MailId::new("5f0c");
        assert_eq!(format!("{id} {id:.2} {id:?}"), r#"5f0c 5f "5f0c""#);
        assert_eq!(serde_json::to_string(&id).unwrap(), r#""5f0c""#);
        assert_eq!(serde_json::from_str::<MailId>(r#""5f0c""#).unwrap(), id);
    }
}
