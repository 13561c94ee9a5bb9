//! Confirmation of a recipient's answer by a second provider, on both sides.
//!
//! | module | runs at | its job |
//! |---|---|---|
//! | `obtain` | the sender's provider | gets the confirmation before anything is signed |
//! | `request` | the confirming provider | answers the sender's provider, and mails the recipient a link and a code |
//! | `page` | the confirming provider | takes the recipient's code and answer |
//! | `signer` | the confirming provider | refuses its own customers, chooses a CA, and signs the confirmation |
//!
//! # Guarantees
//!
//! Tested in `tests/tests/gateway/confirmed`.
//!
//! - A mail that needs a confirmation gets no receipt or refusal without one for the same answer.
//! - A confirmation needs both link and code. The sender's provider learns neither, so a code that it coaxes out of the
//!   recipient is useless, and so is the link to a scanner.
//! - Every step can be repeated after a crash of either gateway.

pub(super) mod obtain;
pub(super) mod page;
pub(super) mod request;
mod signer;

use fairpost_proto::cose::Signed;
use fairpost_proto::evidence::Nro;

use crate::common::i18n::LocalizedTexts;
use crate::model::{Exchange, reference};

/// The key of a request's one-time code.
fn code_key(nro: &Signed<Nro>) -> String {
    format!("confirm:{}", nro.digest())
}

/// What the confirming provider knows about a mail, with labels.
fn labelled_terms(nro: &Signed<Nro>, texts: &LocalizedTexts) -> Vec<(String, String)> {
    let terms = &nro.payload().terms;
    vec![
        (texts.get("label-from"), crate::common::idn::display_address(terms.sender.address.as_str())),
        (texts.get("label-to"), crate::common::idn::display_address(terms.recipient.address.as_str())),
        (texts.get("label-number"), reference::mail_number(&Exchange::from(terms.exchange())).to_owned()),
        (texts.get("label-until"), texts.date(terms.expires)),
    ]
}
