//! `fairpost withdraw`, `status` and `proof`, which take a sealed mail's header and no more of it.

use std::io;
use std::path::Path;

use anyhow::{Context as _, bail};
use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser as _};
use fairpost::certificate::{self, Certificate, Language};
use fairpost::client::{self, Disclosure};
use fairpost::identity::Identity;
use fairpost::sealed_mail::SealedMail;
use fairpost::{Proof, Trust};
use fairpost_proto::ids::{Protocol, Verdict};
use serde::Serialize;

use crate::exit::{Exit, Usage};
use crate::files::{Exchange, Opened, Output, block_on, open, shown, write};
use crate::newest::Caching;
use crate::show::{Form, VERSION, meaning, names, print, table, word};

/// Call off a mail that you sent, if it is still undecided.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  fairpost withdraw --identity anna.id --cluster cluster.trust sealed.eml")]
pub(crate) struct Withdraw {
    #[command(flatten)]
    exchange: Exchange,
}

impl Withdraw {
    pub(crate) fn run(self) -> anyhow::Result<Exit> {
        let outcome = block_on(async {
            let (identity, client, mail) = load_header(&self.exchange)?;
            client.withdraw(&identity, &mail).await.map_err(no_verdict)
        })?;
        stands(outcome.verdict, Verdict::Withdrawn)
    }
}

/// Who asks, the client that asks, and the header of the mail that it is about: the rest may be missing. To be called in a Tokio
/// runtime.
pub(crate) fn load_header(exchange: &Exchange) -> anyhow::Result<(Identity, Caching, SealedMail)> {
    let (identity, client) = exchange.asker()?;
    let mut input = open(&exchange.mail)?;
    let mail = SealedMail::read_header(&mut input).with_context(|| shown(&exchange.mail))?;
    if exchange.mail == Path::new("-") {
        // Whoever writes the rest into a pipe would fail if nobody read it.
        io::copy(&mut input, &mut io::sink()).with_context(|| shown(&exchange.mail))?;
    }
    Ok((identity, client, mail))
}

/// Why somebody who signed an answer has no verdict. If it was on its way, it may count all the same.
pub(crate) fn no_verdict(error: client::Error) -> anyhow::Error {
    if !error.may_have_arrived() {
        return error.into();
    }
    let told = format!(
        "{error}. What you signed may have been handed in and may still count: ask for the status, or run this again"
    );
    anyhow::Error::new(error).context(told)
}

/// Prints the verdict that stands; it is an error if another was asked for.
pub(crate) fn stands(verdict: Verdict, wanted: Verdict) -> anyhow::Result<Exit> {
    if verdict != wanted {
        bail!("too late for that. Verdict: {verdict}: {}", meaning(verdict));
    }
    print(&format!("{verdict}: {}\n", meaning(verdict)))?;
    Ok(Exit::Yes)
}

/// Show the verdict on a mail that you sent or got.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  fairpost status --identity anna.id --cluster cluster.trust sealed.eml")]
pub(crate) struct Status {
    #[command(flatten)]
    exchange: Exchange,
    #[command(flatten)]
    form: Form,
}

/// The JSON form of `fairpost status`.
#[derive(Serialize)]
struct Standing {
    version: u32,
    exchange: String,
    verdict: String,
    meaning: &'static str,
    expires: String,
}

impl Status {
    pub(crate) fn run(self) -> anyhow::Result<Exit> {
        let standing = block_on(async {
            let (identity, client, mail) = load_header(&self.exchange)?;
            let outcome = client.status(&identity, &mail).await?;
            let verdict = outcome.map(|outcome| outcome.verdict);
            Ok(Standing {
                version: VERSION,
                exchange: mail.exchange().to_string(),
                verdict: word(verdict),
                meaning: verdict.map_or("no verdict yet", meaning),
                expires: mail.terms().expires.to_string(),
            })
        })?;
        self.form.print(&standing, |standing| {
            table(&[
                ("Verdict", format!("{}: {}", standing.verdict, standing.meaning)),
                ("Deadline", standing.expires.clone()),
                ("Exchange", standing.exchange.clone()),
            ])
        })?;
        Ok(Exit::Yes)
    }
}

/// Get the proof of the verdict, whatever it is: for anybody who has the cluster's trust file.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  fairpost proof --identity anna.id --cluster cluster.trust sealed.eml > proof\n  fairpost proof --identity \
                  anna.id --cluster cluster.trust --pdf --output certificate.pdf sealed.eml\n\n\
                  The certificate is a page for people, in PDF/A-3, with the proof and the sealed mail attached. `fairpost verify` takes it \
                  as it takes a proof with --mail."
)]
pub(crate) struct MakeProof {
    #[command(flatten)]
    exchange: Exchange,
    /// Prove that the mail was accepted, without what lets the proof's readers open it. For CMP2 alone.
    #[arg(long)]
    without_content: bool,
    /// Make a certificate that people can read, as a PDF. The mail is inside: whoever has the certificate of an accepted mail can read
    /// it, unless you give --without-content.
    #[arg(long)]
    pdf: bool,
    /// The certificate's language.
    #[arg(long, value_name = "LANGUAGE", requires = "pdf", value_parser = languages())]
    language: Option<Language>,
    /// Print this subject on the certificate. Without it, the page says nothing of the mail's content.
    #[arg(long, value_name = "TEXT", requires = "pdf")]
    subject: Option<String>,
    #[command(flatten)]
    output: Output,
}

fn languages() -> impl clap::builder::TypedValueParser<Value = Language> {
    let named = |code: String| Language::ALL.iter().copied().find(|language| language.code() == code);
    PossibleValuesParser::new(Language::ALL.iter().map(|language| language.code()))
        .map(move |code| named(code).unwrap_or_default())
}

impl MakeProof {
    pub(crate) fn run(self) -> anyhow::Result<Exit> {
        self.output.not_to_a_terminal()?;
        let output = self.output.find(&self.exchange.files())?;
        let disclosure = if self.without_content { Disclosure::Acceptance } else { Disclosure::Content };
        let (file, report) = block_on(async {
            let has_mail = self.pdf && !self.without_content;
            let (identity, client, mut mail) = if has_mail {
                let Opened { identity, client, mail } = self.exchange.load()?;
                (identity, client, mail)
            } else {
                load_header(&self.exchange)?
            };
            if self.without_content && mail.terms().protocol == Protocol::Cmp1 {
                let message = "under CMP1 the proof alone opens the mail: leave out --without-content";
                return Err(Usage(message.to_owned()).into());
            }
            let (proof, report) = client.proof(&identity, &mail, disclosure).await?;
            let file = if self.pdf {
                self.certify(&proof, client.trust(), has_mail.then_some(&mut mail))?
            } else {
                proof.to_bytes()
            };
            Ok((file, report))
        })?;
        write(output, &mut file.as_slice())?;
        let voters = names(&report.voters);
        say!("Proof of: {}, recorded at {}, voted for by {voters}.", report.verdict, report.time);
        Ok(Exit::Yes)
    }

    fn certify(
        &self,
        proof: &Proof,
        trust: &Trust,
        mail: Option<&mut SealedMail>,
    ) -> anyhow::Result<Vec<u8>> {
        let mut certificate = Certificate::new(proof, trust).language(self.language.unwrap_or_default());
        if let Some(subject) = &self.subject {
            certificate = certificate.subject(subject);
        }
        let Some(mail) = mail else { return Ok(certificate.write()?) };
        match certificate.write_with_mail(mail.part()?) {
            Err(certificate::Error::TooLong) => {
                say!(
                    "The sealed mail is too long to be in the certificate: hand it on beside that, for `fairpost verify --mail`."
                );
                Ok(certificate.write()?)
            }
            written => Ok(written?),
        }
    }
}
