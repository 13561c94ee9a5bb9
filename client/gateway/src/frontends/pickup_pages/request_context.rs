//! The context of a page request: the mail behind the link, its state, and the reader's language.

use std::sync::Arc;

use axum::extract::{FromRequestParts, RawPathParams, State};
use axum::http::header::{COOKIE, HeaderMap};
use axum::http::request::Parts;
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use fairpost::Timestamp;

use super::language_and_branding::LanguageAndBranding;
use super::{Pickup, layout, sessions};
pub(super) use crate::delivery::answer::MailState;
use crate::delivery::answer::cluster_and_smtp_calls::ReinjectionRoute;
use crate::model::custody::Reader;
use crate::model::{Mail, MailForPickup, MailOptions, PickupLink, SecondFactor};
use crate::services::smtp::ReturnPath;
use crate::storage::store::mail_files::MailFiles;

/// The context of a request for one of a mail's pages.
pub(super) struct MailPageContext {
    pub(super) pickup: Arc<Pickup>,
    pub(super) presentation: LanguageAndBranding,
    pub(super) delivery: MailForPickup,
    /// The sender's side of the mail; `None` if it came from another provider.
    pub(super) sent_mail: Option<Mail>,
    /// What the link alone gives access to.
    pub(super) files: MailFiles,
    /// The sender's options, or those that an accepted letter has kept from its removed sender.
    options: MailOptions,
    pub(super) cookies: String,
    pub(super) headers: HeaderMap,
    pub(super) now: Timestamp,
}

impl MailPageContext {
    /// The URL path of a page of this mail. `subpath` is `""` for the landing page, or for example `/mail`.
    pub(super) fn path(&self, subpath: &str) -> String {
        let language = if self.presentation.is_language_explicit {
            format!("?lang={}", self.presentation.texts.code())
        } else {
            String::new()
        };
        format!("{}{subpath}{language}", self.root_path())
    }

    /// The path that all pages of this mail begin with.
    pub(super) fn root_path(&self) -> String {
        format!("{}/m/{}", self.pickup.base_path, self.delivery.link.expose_secret())
    }

    /// Whether the mail was accepted, and this browser may read it.
    pub(super) async fn may_read(&self) -> anyhow::Result<bool> {
        let store = &self.pickup.gateway.store;
        Ok(self.mail_state() == MailState::Accepted
            && sessions::is_open(store, &self.delivery.link, &self.cookies, self.now).await?)
    }

    /// The mail's files for the recipient; `None` unless this browser [may read](Self::may_read) the mail.
    pub(super) async fn recipient_files(&self) -> anyhow::Result<Option<MailFiles>> {
        Ok(self.may_read().await?.then(|| self.files.for_reader(Reader::Recipient)))
    }

    pub(super) fn second_factor(&self) -> Option<&SecondFactor> {
        self.options.factor.as_ref()
    }

    pub(super) fn confirming_provider(&self) -> Option<&str> {
        self.options.confirmer.as_deref()
    }

    /// The translated text with this id, which may mention sender, recipient and deadline.
    pub(super) fn translate(&self, id: &str) -> String {
        let (texts, MailForPickup { sender, recipient, expires, .. }) =
            (&self.presentation.texts, &self.delivery);
        texts.format(
            id,
            &[
                ("sender", sender.as_str()),
                ("recipient", recipient.as_str()),
                ("until", &texts.date(*expires)),
            ],
        )
    }

    /// The status and message for too many attempts, which say when to try again.
    pub(super) fn too_many_attempts(&self, text_id: &str, until: Timestamp) -> (StatusCode, String) {
        let texts = &self.presentation.texts;
        (
            StatusCode::TOO_MANY_REQUESTS,
            texts.format(text_id, &[("time", &texts.time_with_remaining(self.now, until))]),
        )
    }

    /// The route for sending the decrypted mail to the recipient's mailbox. Only a customer's mail may get the
    /// provider's DKIM signature: an outsider can write any name into `From`.
    pub(super) fn opened_mail_route(&self) -> ReinjectionRoute {
        if self.sent_mail.is_some() {
            ReinjectionRoute::DkimSigned(ReturnPath::Ignored)
        } else {
            ReinjectionRoute::Unsigned(ReturnPath::Ignored)
        }
    }

    /// The mail's state as far as this gateway knows, without asking the cluster.
    pub(super) fn mail_state(&self) -> MailState {
        MailState::of(&self.delivery, self.sent_mail.as_ref(), self.now)
    }

    /// None if the link leads to no mail.
    pub(super) async fn open(
        pickup: &Arc<Pickup>,
        link: &PickupLink,
        uri: &Uri,
        headers: &HeaderMap,
    ) -> anyhow::Result<Option<Self>> {
        // PostgreSQL fails on a NUL in a query.
        if !link.expose_secret().bytes().all(|byte| byte.is_ascii_alphanumeric()) {
            return Ok(None);
        }
        let store = &pickup.gateway.store;
        let Some(delivery) = store.delivery(link).await? else { return Ok(None) };
        let sent_mail = store.mail_by_exchange(&delivery.exchange).await?;
        let files = store.mail_files(&delivery.exchange, Reader::LinkHolder).await?;
        let options = match &sent_mail {
            Some(mail) => mail.options.clone(),
            None => store.inherited_options(&delivery.exchange).await?,
        };
        let presentation = LanguageAndBranding::of(
            pickup,
            uri,
            headers,
            Some(&delivery.language),
            sent_mail.as_ref().and_then(Mail::customer),
        );
        // Cookies of the parent domain come along, and may hold any bytes.
        let cookies = headers.get_all(COOKIE).iter().map(|value| String::from_utf8_lossy(value.as_bytes()));
        let cookies = cookies.collect::<Vec<_>>().join(";");
        Ok(Some(Self {
            pickup: pickup.clone(),
            presentation,
            delivery,
            sent_mail,
            files,
            options,
            cookies,
            headers: headers.clone(),
            now: fairpost::now(),
        }))
    }
}

impl FromRequestParts<Arc<Pickup>> for MailPageContext {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, pickup: &Arc<Pickup>) -> Result<Self, Response> {
        let values = RawPathParams::from_request_parts(parts, pickup).await.ok();
        let link = values.iter().flatten().find_map(|(name, value)| (name == "link").then_some(value));
        let default_branding = || LanguageAndBranding::of(pickup, &parts.uri, &parts.headers, None, None);
        match Self::open(pickup, &PickupLink::new(link.unwrap_or_default()), &parts.uri, &parts.headers).await
        {
            Ok(context) => context.ok_or_else(|| no_mail_page(&default_branding())),
            Err(error) => Err(layout::internal_error_page(&default_branding(), &error)),
        }
    }
}

/// The response for a link without a mail. It does not reveal whether the link was ever valid.
pub(super) fn no_mail_page(presentation: &LanguageAndBranding) -> Response {
    let (texts, title) = (&presentation.texts, presentation.texts.get("fault-no-mail-title"));
    let content = maud::html! {
        h1 { (title) }
        p { (texts.get("fault-no-mail")) }
        a.button.second href=(presentation.start_page) { (texts.get("lost-title")) }
    };
    layout::document(presentation, StatusCode::NOT_FOUND, &title, "", &content)
}

/// The response for every unknown path.
pub(super) async fn not_found(State(pickup): State<Arc<Pickup>>, uri: Uri, headers: HeaderMap) -> Response {
    no_mail_page(&LanguageAndBranding::of(&pickup, &uri, &headers, None, None))
}
