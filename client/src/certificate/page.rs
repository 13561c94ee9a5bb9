//! What stands on the page, in its order.

use super::facts::{Facts, Mail};

/// How a certificate is checked. It is the same in every language.
const COMMAND: &str = "fairpost verify certificate.pdf --cluster cluster.trust";

/// Something on the page.
pub(super) enum Block {
    /// What the document is.
    Title(String),
    /// What was proved, in a word or two.
    Verdict(String),
    /// The same in a sentence.
    Lead(String),
    /// Names and their values.
    Rows(Vec<Row>),
    /// What the blocks below are about.
    Heading(String),
    Text(String),
    /// What to bear in mind of the rows above.
    Note(String),
    Command(String),
    Points(Vec<String>),
}

/// A name and its value.
pub(super) struct Row {
    pub(super) name: String,
    pub(super) value: String,
}

/// All of the page.
pub(super) fn blocks(facts: &Facts) -> Vec<Block> {
    let texts = facts.language.texts();
    let outcome = texts.outcome(facts.verdict, facts.is_undeliverable);
    let mail = match facts.mail {
        Mail::Absent => texts.absent,
        Mail::Readable => texts.readable,
        Mail::Locked => texts.locked,
        Mail::Shut => texts.shut,
    };
    vec![
        Block::Title(texts.title.to_owned()),
        Block::Verdict(outcome.heading.to_owned()),
        Block::Lead((outcome.sentence)(&facts.from, &facts.to)),
        Block::Rows(rows(facts)),
        Block::Note(texts.times.to_owned()),
        Block::Heading(texts.not_proved.to_owned()),
        Block::Points(outcome.not_proved.iter().map(|&point| point.to_owned()).collect()),
        Block::Heading(texts.inside.to_owned()),
        Block::Text(mail.to_owned()),
        Block::Heading(texts.check.to_owned()),
        Block::Text(texts.check_how.to_owned()),
        Block::Command(COMMAND.to_owned()),
        Block::Text(texts.check_trust.to_owned()),
    ]
}

fn rows(facts: &Facts) -> Vec<Row> {
    let texts = facts.language.texts();
    let row = |name: &str, value: String| Row { name: name.to_owned(), value };
    let mut rows = vec![row(texts.from, facts.from.clone()), row(texts.to, facts.to.clone())];
    // The note comes first: a subject may be longer than its room.
    let subject = facts.subject.as_ref();
    rows.extend(subject.map(|subject| row(texts.subject, format!("({}) {subject}", texts.subject_note))));
    let recipient = facts.recipient_authority.as_ref();
    let recipient = recipient.map(|authority| (texts.certified)(authority, &facts.to));
    rows.extend([
        row(texts.outcome(facts.verdict, facts.is_undeliverable).recorded, texts.moment(facts.recorded)),
        row(texts.deadline, texts.moment(facts.expires)),
        row(texts.created, format!("{} ({})", texts.moment(facts.created), texts.created_note)),
        row(texts.recipient, recipient.unwrap_or_else(|| texts.nobody.to_owned())),
        row(texts.sender, (texts.certified)(&facts.sender_authority, &facts.from)),
        row(texts.servers, {
            let names = facts.voters.join(", ");
            (texts.decided)(&names, facts.voters.len(), facts.members, &facts.cluster_name)
        }),
        row(texts.exchange, facts.exchange.clone()),
        row(texts.cluster, facts.cluster.clone()),
    ]);
    rows
}
