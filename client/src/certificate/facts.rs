//! What a certificate's page says, out of the judge's report.

use fairpost_proto::chain::Chain;
use fairpost_proto::cose::{Payload, Signed};
use fairpost_proto::evidence::{Nro, Nrr, Refusal};
use fairpost_proto::ids::{Timestamp, Verdict};
use fairpost_proto::verify::{Opening, Report};

use super::{Certificate, Language};
use crate::certificates::path;

/// All that stands on the page, in no language yet.
pub(super) struct Facts {
    pub(super) language: Language,
    pub(super) verdict: Verdict,
    pub(super) from: String,
    pub(super) to: String,
    pub(super) subject: Option<String>,
    pub(super) is_undeliverable: bool,
    pub(super) created: Timestamp,
    pub(super) expires: Timestamp,
    pub(super) recorded: Timestamp,
    /// Who certified the sender's address.
    pub(super) sender_authority: String,
    /// Who certified the address of the recipient; none if the recipient signed nothing.
    pub(super) recipient_authority: Option<String>,
    pub(super) voters: Vec<String>,
    /// How many servers the cluster has.
    pub(super) members: usize,
    pub(super) cluster_name: String,
    pub(super) cluster: String,
    pub(super) exchange: String,
    pub(super) mail: Mail,
}

/// What the file has of the mail.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mail {
    /// Nothing.
    Absent,
    /// The sealed mail, and what it takes to read it.
    Readable,
    /// The sealed mail, which this file does not open.
    Locked,
    /// The sealed mail, which nobody can ever open.
    Shut,
}

impl Facts {
    pub(super) fn new(certificate: &Certificate<'_>, report: &Report, has_mail: bool) -> Self {
        let (proof, terms) = (certificate.proof, &report.terms);
        let (from, to) = (terms.sender.address.as_str(), terms.recipient.address.as_str());
        let evidence = proof.evidence.as_deref();
        let recipient_authority = match report.verdict {
            Verdict::Released => evidence.and_then(|receipt| authority::<Nrr>(receipt, to)),
            Verdict::Refused => evidence.and_then(|refusal| authority::<Refusal>(refusal, to)),
            _ => None,
        };
        let (genesis, view) = (proof.trust.view_of(0), proof.trust.view_of(report.epoch));
        let mut voters = report.voters.clone();
        voters.sort();
        Self {
            language: certificate.language,
            verdict: report.verdict,
            from: from.to_owned(),
            to: to.to_owned(),
            subject: certificate.subject.map(str::to_owned),
            is_undeliverable: certificate.is_undeliverable,
            created: terms.created,
            expires: terms.expires,
            recorded: report.time,
            sender_authority: authority::<Nro>(&proof.nro, from).unwrap_or_default(),
            recipient_authority,
            voters,
            members: view.map_or(0, |view| view.members().len()),
            cluster_name: genesis.and_then(|genesis| genesis.cluster_name()).unwrap_or_default(),
            cluster: report.cluster.to_string(),
            exchange: report.exchange.to_string(),
            mail: match (has_mail, report.verdict, &report.opening) {
                (false, ..) => Mail::Absent,
                (true, Verdict::Released, Opening::Shown { .. }) => Mail::Readable,
                (true, Verdict::Released, _) => Mail::Locked,
                (true, ..) => Mail::Shut,
            },
        }
    }
}

/// The authority that certified whoever signed `envelope` for `address`.
fn authority<P: Payload<Signer = Chain>>(envelope: &[u8], address: &str) -> Option<String> {
    let signed = Signed::<P>::parse(envelope).ok()?;
    let own = Chain::parse(signed.signer().certificates().iter().take(1).cloned().collect()).ok()?;
    path::issuer(&own, address, own.not_before()).ok().map(|name| plain_name(&name))
}

/// A name of X.509 for people: of `CN=Trust Center,O=Example\, Inc.,C=IT` the values, without what they are called.
fn plain_name(name: &str) -> String {
    let (mut values, mut value, mut is_value, mut is_escaped) = (Vec::new(), String::new(), false, false);
    for character in name.chars() {
        match character {
            _ if is_escaped => {
                value.push(character);
                is_escaped = false;
            }
            '\\' => is_escaped = true,
            ',' | '+' => {
                values.push(std::mem::take(&mut value));
                is_value = false;
            }
            '=' if !is_value => {
                value.clear();
                is_value = true;
            }
            _ => value.push(character),
        }
    }
    values.push(value);
    values.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_authorities_are_for_people() {
        assert_eq!(
            plain_name("CN=Trust Center,O=Example\\, Inc.+L=a=b,C=IT"),
            "Trust Center, Example, Inc., a=b, IT"
        );
        assert_eq!(plain_name("Trust Center"), "Trust Center");
        assert_eq!(plain_name(""), "");
    }
}
