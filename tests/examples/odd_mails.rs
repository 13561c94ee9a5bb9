//! Seals the mails for the Python tests that the package itself can't: one that has expired, one from the future, and
//! one whose content is not what its sender signed.

use std::fs::{self, File};
use std::io::Cursor;
use std::path::Path;

use fairpost::{Card, Identity, Span, Timestamp, seal, trust};
use fairpost_proto::evidence::Nro;
use fairpost_proto::mail_sealing::{self, DecryptionPolicy, Salt, SealParameters};
use fairpost_proto::sealed_mail_header;

fn main() -> anyhow::Result<()> {
    let trust = trust::load(Path::new("cluster/cluster.trust"))?;
    let sender = Identity::load(Path::new("people/sender.id"))?;
    let card = Card::parse(&Identity::load(Path::new("people/recipient.id"))?.card(fairpost::now())?)?;
    let seal = |name: &str, offset: i64, lifetime: u64| {
        let now = Timestamp::from_seconds(fairpost::now().seconds().saturating_add_signed(offset));
        let options = seal::Options { now, lifetime: Span::from_seconds(lifetime), ..Default::default() };
        anyhow::Ok(seal::seal(&sender, &card, &trust, options, Cursor::new("signed"), File::create(name)?)?)
    };
    seal("expired.fairpost", -60, 1)?;
    seal("future.fairpost", 86_400, 3600)?;

    let honest = seal("fraud.fairpost", 0, 86_400)?;
    let access =
        DecryptionPolicy::Cmp2 { recipient: card.sealing_key(), sender: sender.sealing_key().public() };
    let (cluster, key, exchange) = (trust.cluster(), trust.public_key(), honest.exchange);
    let (sealing, salt) =
        (SealParameters { cluster, key, exchange, access }, Salt::from_bytes([0; Salt::SIZE]));
    let (mut header, mut body) = (Vec::new(), Vec::new());
    let sealed_body = mail_sealing::seal(&sealing, &salt, &b"something else"[..], &mut body)?;
    let nro = sender.sign(Nro { terms: honest.terms, sealed: sealed_body.digest })?;
    mail_sealing::write_header(&sealed_mail_header::write_header(&nro), &mut header)?;
    Ok(fs::write("fraud.fairpost", [header, body].concat())?)
}
