//! Sealing a mail, and what Python is told about a sealed one.

use std::io::{BufReader, BufWriter, Seek as _};
use std::path::PathBuf;

use fairpost::draft::{Draft, Warning};
use fairpost::mail::{self, CoverMail};
use fairpost::seal::cover_text::CoverText;
use fairpost::secret_file::OutputPath;
use fairpost::spool::Spool;
use fairpost::{Card, Identity, Protocol, SealedMail, Span, address, seal};
use pyo3::prelude::*;

use crate::error::Result;
use crate::job::CancellationSignal;
use crate::membership::Membership;
use crate::stream::{self, CancellableReader, InputSource};

/// Times are milliseconds since the epoch.
#[derive(IntoPyObject)]
pub(crate) struct MailMetadata {
    exchange: String,
    sender: String,
    recipient: String,
    protocol: String,
    created: u64,
    expires: u64,
}

impl MailMetadata {
    pub(crate) fn of(terms: &fairpost_proto::delivery_terms::DeliveryTerms) -> Self {
        Self {
            exchange: terms.exchange().to_string(),
            sender: terms.sender.address.to_string(),
            recipient: terms.recipient.address.to_string(),
            protocol: terms.protocol.to_string(),
            created: terms.created.millis(),
            expires: terms.expires.millis(),
        }
    }
}

#[derive(IntoPyObject)]
pub(crate) struct Mail {
    terms: MailMetadata,
    header: Vec<u8>,
    warnings: Vec<String>,
}

impl Mail {
    pub(crate) fn of(mail: &SealedMail, warnings: &[Warning]) -> Self {
        let warnings = warnings.iter().map(ToString::to_string).collect();
        Self { terms: MailMetadata::of(mail.terms()), header: mail.header(), warnings }
    }
}

#[derive(FromPyObject)]
#[pyo3(from_item_all)]
pub(crate) struct SealArguments {
    content: InputSource,
    /// None: seal to `address`.
    card: Option<String>,
    address: String,
    output: Option<PathBuf>,
    lifetime: u64,
    cover: Option<(String, String)>,
    bare: bool,
    as_is: bool,
}

impl SealArguments {
    pub(crate) fn run(
        self,
        sender: &Identity,
        membership: &Membership,
        cancel: &CancellationSignal,
    ) -> Result<(Mail, Option<stream::Spool>)> {
        let recipient = address::read(&self.address)?;
        let file = self.output.as_deref().map(OutputPath::find).transpose()?;
        let mut content = self.content.open_until(cancel)?;
        if content.stream_position().is_err() {
            // A pipe can't be read twice.
            content = InputSource::Spool(Spool::of(content)?).open_until(cancel)?;
        }
        let draft = Draft::read(content)?;
        let mut draft = if self.as_is { draft.as_is()? } else { draft };
        let mut warnings = draft.warnings(&recipient);

        let card = self.card.as_deref().map(Card::parse).transpose()?;
        let lifetime = Span::from_seconds(self.lifetime);
        let options = |protocol| seal::Options { protocol, lifetime, now: None };
        let mut part = membership.with_trust(cancel, |trust| {
            let mut part = Spool::new()?;
            let out = BufWriter::new(&mut part);
            draft.rewind()?;
            match &card {
                Some(card) => seal::seal(sender, card, trust, options(Protocol::Cmp2), &mut draft, out),
                None => {
                    seal::seal_to_address(sender, &recipient, trust, options(Protocol::Cmp1), &mut draft, out)
                }
            }?;
            Ok(part)
        })?;
        part.rewind()?;
        let header = SealedMail::read_header(&mut part)?;
        if !self.bare {
            let wording = self.cover.map(|(subject, text)| CoverText::new(subject, text));
            part = pack(&header, part, wording, cancel)?;
            warnings.extend(Warning::of_length(part.size()?));
        }
        Ok((Mail::of(&header, &warnings), stream::deliver(part, file, cancel)?))
    }
}

/// Writes the e-mail around the sealed part.
fn pack(
    header: &SealedMail,
    mut part: Spool,
    wording: Option<CoverText>,
    cancel: &CancellationSignal,
) -> Result<Spool> {
    let (terms, exchange) = (header.terms(), header.exchange());
    let domain = terms.sender.address.as_str().rsplit_once('@').map(|(_, domain)| domain);
    // A Message-ID has at most 250 characters.
    let domain = domain.filter(|domain| domain.len() <= 250 - 33).unwrap_or("invalid");
    let cover = CoverMail {
        from: &terms.sender.address,
        to: &terms.recipient.address,
        expires: terms.expires,
        exchange,
        protocol: terms.protocol,
        message_id: &format!("{:.32}@{domain}", exchange.to_string()),
        date: terms.created,
    };
    part.rewind()?;
    let mut packed = Spool::new()?;
    let (part, out) = (CancellableReader(BufReader::new(part), cancel), BufWriter::new(&mut packed));
    match wording {
        Some(wording) => wording.pack(&cover, part, out),
        None => mail::pack(&cover, part, out),
    }?;
    Ok(packed)
}
