//! What `fairpost verify` reports about the CAs that a proof relies on, and about a second provider's confirmation.

use fairpost::CertificateSummary;
use fairpost::internal::identification::{Identification, Parties, TrustedCa};
use serde_json::{Value, json};

pub(super) type Rows = Vec<(&'static str, String)>;

/// The JSON key `identification`.
pub(super) fn identification(parties: &Parties) -> Value {
    let party =
        |party: &Identification| json!({"ca": ca(&party.ca), "bypasses_domain_ca": party.bypasses_domain_ca});
    json!({
        "sender": party(&parties.sender),
        "recipient": parties.recipient.as_ref().map(party),
        "same_ca": parties.have_same_ca(),
    })
}

/// The JSON key `confirmation`.
pub(super) fn confirmation(parties: &Parties) -> Option<Value> {
    let (result, confirmed) = (parties.confirmation.as_ref()?, parties.confirmed());
    Some(json!({
        "valid": result.is_ok(),
        "ca": confirmed.map(|confirmed| ca(&confirmed.ca)),
        "time": confirmed.map(|confirmed| confirmed.time.to_string()),
        "problem": result.as_ref().err().map(ToString::to_string),
    }))
}

/// The JSON key `certificates`.
pub(super) fn certificates(parties: &Parties) -> Value {
    json!({
        "sender": parties.sender_certificate.as_ref().map(certificate),
        "recipient": parties.recipient_certificate.as_ref().map(certificate),
        "confirmer": parties.confirmer_certificate.as_ref().map(certificate),
    })
}

pub(super) fn certificate(certificate: &CertificateSummary) -> Value {
    json!({
        "subject": certificate.subject,
        "issuer": certificate.issuer,
        "serial": certificate.serial,
        "not_before": certificate.not_before.to_string(),
        "not_after": certificate.not_after.to_string(),
        "fingerprint": certificate.fingerprint.to_string(),
    })
}

fn ca(ca: &TrustedCa) -> Value {
    let common_fields = [
        ("name", json!(ca.name)),
        ("fingerprint", json!(ca.fingerprint.to_string())),
        ("domains", json!(ca.domains)),
    ];
    common_fields.into_iter().chain(ca.operator().map(|id| ("operator_id", json!(id.as_str())))).collect()
}

pub(super) fn rows(parties: &Parties) -> Rows {
    let mut rows = party_rows("Sender", &parties.sender);
    let Some(recipient) = &parties.recipient else { return rows };
    rows.extend(party_rows("Recipient", recipient));
    if parties.have_same_ca() {
        rows.push((
            "Caution",
            "one CA identified both parties: its operator could have made this proof alone".into(),
        ));
    }
    match &parties.confirmation {
        Some(Ok(confirmed)) => rows.extend([
            ("Confirmed by", format!("the provider with {}", describe_ca(&confirmed.ca))),
            (
                "",
                format!(
                    "it states that it got the same answer from the recipient's mailbox at {}",
                    confirmed.time
                ),
            ),
            (
                "",
                "not checked: who owns this CA, and whether the provider's certificate was revoked"
                    .to_owned(),
            ),
            ("", format!("SHA-256 {}", confirmed.ca.fingerprint)),
        ]),
        Some(Err(problem)) => rows.push(("Confirmation", format!("DOES NOT COUNT: {problem}"))),
        None => rows.push(("Confirmation", "none from a second provider".to_owned())),
    }
    rows
}

fn party_rows(role: &'static str, party: &Identification) -> Rows {
    let mut rows = vec![
        (role, format!("identified by {}", describe_ca(&party.ca))),
        ("", format!("the proof relies on this CA: its operator could have signed as {}", party.address)),
        ("", format!("SHA-256 {}", party.ca.fingerprint)),
    ];
    if party.bypasses_domain_ca {
        rows.push((
            "Caution",
            format!("the cluster has a CA specifically for {}, which was not used", party.domain()),
        ));
    }
    rows
}

fn describe_ca(ca: &TrustedCa) -> String {
    let operator = ca.operator().map(|id| format!(" (operator ID {id})")).unwrap_or_default();
    format!("the CA {:?}{operator}, which {}", ca.name, ca.scope())
}
