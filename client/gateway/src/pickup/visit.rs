//! Who asks for which mail, and in which language.

use std::sync::Arc;

use axum::extract::{FromRequestParts, RawPathParams, State};
use axum::http::header::{ACCEPT_LANGUAGE, COOKIE, HeaderMap, HeaderName};
use axum::http::request::Parts;
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use fairpost::{Protocol, Timestamp, Verdict};

use super::outside::Route;
use super::texts::Texts;
use super::{Pickup, page, sessions};
use crate::i18n::Language;
use crate::model::Delivery;
use crate::model::{Mail, Stage};
use crate::smtp::ReturnPath;

/// Somebody who reads a page.
#[derive(Clone)]
pub(super) struct Reader {
    pub(super) language: Language,
    pub(super) texts: &'static Texts,
    /// Whether the language was chosen on a page: then it goes on to the next one.
    pub(super) has_chosen: bool,
}

impl Reader {
    /// The language that was chosen, else the browser's, else the mail's, else that of the configuration.
    pub(super) fn of(pickup: &Pickup, uri: &Uri, headers: &HeaderMap, mail: Option<&str>) -> Self {
        let mut fields = uri.query().unwrap_or_default().split('&');
        let chosen = fields.find_map(|field| Language::from_code(field.strip_prefix("lang=")?));
        let browser = || Language::accepted(header(headers, &ACCEPT_LANGUAGE));
        let default = || {
            Language::from_code(mail.unwrap_or_default())
                .or_else(|| Language::from_code(&pickup.gateway.config.language))
        };
        let language = chosen.or_else(browser).or_else(default).unwrap_or_default();
        Self { language, texts: Texts::of(language), has_chosen: chosen.is_some() }
    }
}

/// A reader at the pages of one mail.
pub(super) struct Visit {
    pub(super) pickup: Arc<Pickup>,
    pub(super) reader: Reader,
    pub(super) delivery: Delivery,
    pub(super) cookies: String,
    pub(super) now: Timestamp,
}

/// How a mail stands for its recipient.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    /// It can be accepted.
    Open,
    /// It was accepted.
    Accepted,
    /// Its time is over, and it may have been accepted before: the cluster knows.
    Late,
    /// It stays shut, for this verdict.
    Ended(Verdict),
}

impl Visit {
    /// The address of a page of this mail: `""` for the first one, `/mail` and the like.
    pub(super) fn path(&self, below: &str) -> String {
        let language = if self.reader.has_chosen {
            format!("?lang={}", self.reader.language.code())
        } else {
            String::new()
        };
        format!("{}{below}{language}", self.root())
    }

    /// The path that all pages of this mail begin with.
    pub(super) fn root(&self) -> String {
        format!("{}/m/{}", self.pickup.base, self.delivery.link)
    }

    /// Whether this browser may read the mail.
    pub(super) async fn has_session(&self) -> anyhow::Result<bool> {
        Ok(sessions::is_open(&self.pickup.gateway.store, &self.delivery.link, &self.cookies, self.now)
            .await?)
    }

    /// The sender's side of the mail; none if it came from another provider.
    pub(super) async fn mail(&self) -> anyhow::Result<Option<Mail>> {
        Ok(self.pickup.gateway.store.mail_by_exchange(&self.delivery.exchange).await?)
    }

    /// Only a customer's mail may get the provider's signature: an outsider can write any name into `From`.
    pub(super) async fn opened_mail_route(&self) -> anyhow::Result<Route> {
        let route = if self.mail().await?.is_some() { Route::Signed } else { Route::Unsigned };
        Ok(route(ReturnPath::OpenedMail))
    }

    /// How the mail stands, as far as this gateway knows. Nobody else is asked.
    pub(super) async fn standing(&self) -> anyhow::Result<Standing> {
        let delivery = &self.delivery;
        if let Some(verdict) = delivery.verdict.and_then(Verdict::from_code) {
            return Ok(if verdict == Verdict::Released {
                Standing::Accepted
            } else {
                Standing::Ended(verdict)
            });
        }
        // A sender of this provider may have learnt more.
        Ok(match self.mail().await?.map(|mail| mail.stage) {
            Some(Stage::Accepted) => Standing::Accepted,
            Some(Stage::Refused) => Standing::Ended(Verdict::Refused),
            Some(Stage::Expired) => Standing::Ended(Verdict::Expired),
            Some(Stage::Withdrawn | Stage::Undeliverable) => Standing::Ended(Verdict::Withdrawn),
            _ if self.now < delivery.expires => Standing::Open,
            // Whoever has accepted a mail had an identity before.
            _ if delivery.identity.is_some() || delivery.protocol == Protocol::Cmp2 => Standing::Late,
            _ => Standing::Ended(Verdict::Expired),
        })
    }
}

impl FromRequestParts<Arc<Pickup>> for Visit {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, pickup: &Arc<Pickup>) -> Result<Self, Response> {
        let nowhere = |parts: &Parts| no_mail(&Reader::of(pickup, &parts.uri, &parts.headers, None));
        let Ok(values) = RawPathParams::from_request_parts(parts, pickup).await else {
            return Err(nowhere(parts));
        };
        let link =
            values.iter().find_map(|(name, value)| (name == "link").then_some(value)).unwrap_or_default();
        let delivery = match pickup.gateway.store.delivery(link).await {
            Ok(Some(delivery)) => delivery,
            Ok(None) => return Err(nowhere(parts)),
            Err(error) => {
                let reader = Reader::of(pickup, &parts.uri, &parts.headers, None);
                return Err(page::failure(&reader, &error.into()));
            }
        };
        let reader = Reader::of(pickup, &parts.uri, &parts.headers, Some(&delivery.language));
        // Cookies of the parent domain come along, and may hold any bytes.
        let cookies =
            parts.headers.get_all(COOKIE).iter().map(|value| String::from_utf8_lossy(value.as_bytes()));
        let cookies = cookies.collect::<Vec<_>>().join(";");
        Ok(Self { pickup: pickup.clone(), reader, delivery, cookies, now: fairpost::now() })
    }
}

/// The answer to every link that leads to no mail, whether it was ever right or not.
pub(super) fn no_mail(reader: &Reader) -> Response {
    page::fault(reader, StatusCode::NOT_FOUND, reader.texts.faults.no_mail)
}

/// The answer to every other address.
pub(super) async fn nowhere(State(pickup): State<Arc<Pickup>>, uri: Uri, headers: HeaderMap) -> Response {
    no_mail(&Reader::of(&pickup, &uri, &headers, None))
}

fn header<'a>(headers: &'a HeaderMap, name: &HeaderName) -> &'a str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}
