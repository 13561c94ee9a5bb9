//! The other providers that confirm recipients' answers for this one.
//!
//! # Specification
//!
//! `POST URL/confirmations?lang=CODE&resend=BOOL&cas=LIST`, with a bearer token and the mail's NRO as the body. It can
//! be repeated: the recipient gets a new mail only with `resend`, or if the last one's code has expired. `cas` has the
//! fingerprints of the CAs under which the confirmation would be accepted, with commas. Version 0.3.0 neither sends nor
//! reads it.
//!
//! | status | meaning |
//! |---|---|
//! | 200 | the body is the signed [`confirmation`] |
//! | 202 | the recipient has been mailed, and has not answered |
//! | 204 | the body was empty, and the token is right |
//! | 401, 422 | the token is wrong; the NRO is invalid, expired or for another cluster |
//! | 409, 412 | a party is the confirming provider's customer; it has no CA that suits `cas` and the sender's CA |
//! | 429, 502 | too many mails or wrong codes; the recipient can't be mailed |

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use fairpost::internal::confirmation::{self, Confirmation, Confirmed};
use fairpost::internal::identification::TrustedCa;
use fairpost::internal::secret_file;
use fairpost::{Address, Timestamp};
use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::{Payload as _, Signed};
use fairpost_proto::evidence::Nro;
use fairpost_proto::ids::Digest;
use reqwest::{Client, StatusCode, Url, redirect};
use zeroize::Zeroizing;

use crate::common::network;
use crate::config::{Config, ConfirmerConfig};

pub(crate) const PATH: &str = "/confirmations";
const TIMEOUT: Duration = Duration::from_secs(10);
const MIN_TOKEN_BYTES: usize = 32;

/// The confirming provider answered with this status instead of a confirmation.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the confirming provider {}", self.reason())]
pub(crate) struct ConfirmerRejection(pub(crate) StatusCode);

impl ConfirmerRejection {
    pub(crate) const PARTY_IS_ITS_CUSTOMER: Self = Self(StatusCode::CONFLICT);
    pub(crate) const NO_SUITABLE_CA: Self = Self(StatusCode::PRECONDITION_FAILED);

    /// The reason, worded to follow the provider's name in a sentence.
    pub(crate) fn reason(&self) -> String {
        match *self {
            Self::PARTY_IS_ITS_CUSTOMER => "does not confirm mail from or to its own customers".to_owned(),
            Self::NO_SUITABLE_CA => "does not use a CA that suits the sender's provider".to_owned(),
            Self(status) => format!("answered {status}"),
        }
    }
}

/// The provider that a table `[confirmers.NAME]` names.
pub struct Confirmer {
    client: Client,
    url: Url,
    token: Zeroizing<String>,
    fingerprints: Vec<Digest>,
}

impl Confirmer {
    /// Checks the settings and reads the token. Opens no connection yet.
    ///
    /// # Errors
    ///
    /// Names the key that is wrong.
    pub(crate) fn open(settings: &ConfirmerConfig) -> anyhow::Result<Self> {
        let url = Url::parse(&format!("{}{PATH}", settings.url.trim_end_matches('/'))).ok();
        let fingerprints = settings.fingerprints.iter().map(|text| confirmation::parse_fingerprint(text));
        Ok(Self {
            client: network::http_client().timeout(TIMEOUT).redirect(redirect::Policy::none()).build()?,
            url: url
                .filter(|url| matches!(url.scheme(), "https" | "http"))
                .context("url must begin with https:// or http://")?,
            token: read_token(&settings.token_file)?,
            fingerprints: fingerprints
                .collect::<Result<_, _>>()
                .map_err(anyhow::Error::msg)
                .context("fingerprints")?,
        })
    }

    /// The confirmer's CAs that the cluster trusts.
    pub(crate) fn trusted_cas(&self, view: &View) -> Vec<TrustedCa> {
        let anchors =
            view.anchors().iter().filter(|anchor| self.fingerprints.contains(&Digest::of(anchor.der())));
        anchors.map(|anchor| TrustedCa::new(anchor, view.anchors())).collect()
    }

    /// The fingerprints of the confirmer's CAs whose confirmation would be valid for these parties: at least one.
    /// `recipient_ca` is `None` if that CA is on another machine.
    pub(crate) fn suitable_cas(
        &self,
        view: &View,
        sender: (&Address, &TrustedCa),
        (recipient, recipient_ca): (&Address, Option<&TrustedCa>),
    ) -> anyhow::Result<Vec<Digest>> {
        let (mut fingerprints, mut problems) = (Vec::new(), Vec::new());
        let describe_ca = |ca: &TrustedCa| format!("{:?} ({})", ca.name, ca.operator_label());
        for ca in self.trusted_cas(view) {
            let result = match recipient_ca {
                Some(recipient_ca) => confirmation::check_roles(sender, (recipient, recipient_ca), &ca),
                None => confirmation::check_sender(sender, recipient, &ca),
            };
            match result {
                Ok(()) => fingerprints.push(ca.fingerprint),
                Err(problem) => problems.push(format!("with its CA {}, {problem}", describe_ca(&ca))),
            }
        }
        if fingerprints.is_empty() {
            ensure!(!problems.is_empty(), "the cluster does not trust its CA");
            let gateway_cas: Vec<_> =
                std::iter::once(sender.1).chain(recipient_ca).map(describe_ca).collect();
            bail!("{}; this gateway uses {}", problems.join("; "), gateway_cas.join(" and "));
        }
        Ok(fingerprints)
    }

    /// Checks that the confirmer responds, accepts the token, and uses one of these CAs.
    pub(crate) async fn check(&self, ca_fingerprints: &[Digest]) -> anyhow::Result<()> {
        let status = self.request(ca_fingerprints).body("").send().await?.status();
        ensure!(status == StatusCode::NO_CONTENT, ConfirmerRejection(status));
        Ok(())
    }

    /// The verified confirmation; `None` while the recipient has not answered. With `resend`, the confirming provider
    /// mails the recipient again.
    pub(crate) async fn fetch_confirmation(
        &self,
        nro: &Signed<Nro>,
        recipient_ca: &TrustedCa,
        view: &View,
        language: &str,
        resend: bool,
    ) -> anyhow::Result<Option<Vec<u8>>> {
        let (terms, sender_ca) = (&nro.payload().terms, TrustedCa::of_sender(nro, view.anchors()));
        let sender_ca = sender_ca.context("the cluster does not trust the sender's CA")?;
        let ca_fingerprints = self.suitable_cas(
            view,
            (&terms.sender.address, &sender_ca),
            (&terms.recipient.address, Some(recipient_ca)),
        )?;
        let request =
            self.request(&ca_fingerprints).query(&[("lang", language), ("resend", &resend.to_string())]);
        let mut response = request.body(nro.bytes().to_vec()).send().await?;
        match response.status() {
            StatusCode::OK => {}
            StatusCode::ACCEPTED => return Ok(None),
            status => bail!(ConfirmerRejection(status)),
        }
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await? {
            body.extend(chunk);
            ensure!(body.len() <= Confirmation::MAX_BYTES, "the confirming provider's answer is too long");
        }
        self.verify(&body, nro, recipient_ca, view)?;
        Ok(Some(body))
    }

    /// Checks that a confirmation is from this confirmer, and is valid at any time at which the cluster may record the
    /// recipient's answer.
    fn verify(
        &self,
        bytes: &[u8],
        nro: &Signed<Nro>,
        recipient_ca: &TrustedCa,
        view: &View,
    ) -> anyhow::Result<Confirmed> {
        let (terms, skew, now) = (&nro.payload().terms, view.parameters().skew, fairpost::now());
        let verify = |at| confirmation::verify(bytes, nro, recipient_ca, view.anchors(), at);
        verify(terms.expires.plus(view.parameters().grace))?;
        let confirmed =
            verify(Timestamp::from_millis(now.millis().saturating_sub(skew.millis())).unwrap_or(now))?;
        let Confirmed { ca, time, .. } = &confirmed;
        ensure!(self.fingerprints.contains(&ca.fingerprint), "the confirmation is from the CA {:?}", ca.name);
        ensure!(
            terms.created <= time.plus(skew) && *time <= now.plus(skew),
            "the confirmation is dated {time}"
        );
        Ok(confirmed)
    }

    fn request(&self, ca_fingerprints: &[Digest]) -> reqwest::RequestBuilder {
        let ca_fingerprints: Vec<_> = ca_fingerprints.iter().map(ToString::to_string).collect();
        let request = self.client.post(self.url.clone()).query(&[("cas", ca_fingerprints.join(","))]);
        super::bearer::with_token(request, &self.token)
    }
}

/// The names of the providers in `[confirm_for]`, by the digests of their tokens.
pub(crate) fn served_providers(config: &Config) -> anyhow::Result<BTreeMap<Digest, String>> {
    let entries = config.confirm_for.iter().map(|(name, settings)| {
        let token = read_token(&settings.token_file).with_context(|| format!("[confirm_for.{name}]"))?;
        Ok((Digest::of(token.as_bytes()), name.clone()))
    });
    entries.collect()
}

fn read_token(path: &Path) -> anyhow::Result<Zeroizing<String>> {
    let text = secret_file::read(path).context("token_file")?;
    let token = text.trim();
    ensure!(
        token.len() >= MIN_TOKEN_BYTES && token.bytes().all(|byte| byte.is_ascii_graphic()),
        "token_file must have one word of at least {MIN_TOKEN_BYTES} ASCII characters: use `openssl rand -hex 32`"
    );
    Ok(Zeroizing::new(token.to_owned()))
}
