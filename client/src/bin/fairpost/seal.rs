//! `fairpost seal`

mod output_files;
mod recipient;

use std::io::Seek as _;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::builder::FalseyValueParser;
use clap::{ArgGroup, Args, ValueEnum};
use fairpost::identity::Identity;
use fairpost::internal::address;
use fairpost::internal::state_directory::SentMail;
use fairpost::seal;
use fairpost::seal::email::{self, Warning};
use fairpost::trust::Trust;
use fairpost::{Address, output_guard};
use fairpost_proto::evidence;
use fairpost_proto::ids::{Protocol, Span, Timestamp};

use crate::duration::{format_span, span};
use crate::exit::{Exit, UsageError};
use crate::files::{
    IdentityArgs, ReadSeek, TrustFileArgs, block_on, check_distinct_outputs, check_no_input_overwritten,
    check_not_both_stdin, display_name, named, open_seekable, warn, warn_of_pdf_name,
};
use crate::{proof_of_posting, trust_cache};
use output_files::{OutputDestination, remove_files};
use recipient::Recipient;

/// Seal a mail: the recipient can open it only by signing a receipt.
#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  fairpost seal --identity anna.id --to ben.card --cluster cluster.trust mail.eml > sealed.eml\n\n\
                  For several recipients, who get a sealed mail each:\n  fairpost seal --identity anna.id --to ben.card --to \
                  carol.card --cluster cluster.trust --output sealed/ mail.eml\n\n\
                  For somebody without a card:\n  fairpost seal --identity anna.id --to-address ben@example.net --cluster cluster.trust \
                  mail.eml > sealed.eml\n\n\
                  The mail's opening, which proves what you wrote even if the mail is never accepted, is stored in the \
                  state directory: ~/.local/state/fairpost/sent, or below $XDG_STATE_HOME. So is the sealed mail's \
                  header, with which proof, status, watch and withdraw take the exchange ID. Back that directory up, \
                  and keep it private: an opening has the mail unencrypted.\n\n\
                  Keep a copy of the sealed mail too: it shows what the recipient could open, and without a \
                  stored header those commands need it.",
    group = ArgGroup::new("recipients").args(["to", "to_address"]).required(true).multiple(true)
)]
pub(crate) struct SealArgs {
    #[command(flatten)]
    who: IdentityArgs,
    /// The recipient's card (public keys); - for standard input. Repeat it to seal one mail for each of several
    /// recipients.
    #[arg(long, value_name = "FILE")]
    to: Vec<PathBuf>,
    /// The address of a recipient who has no card: whoever has a valid certificate for it can accept the mail. It is
    /// sealed under cmp1.
    #[arg(long, value_name = "ADDRESS", value_parser = address::read)]
    to_address: Vec<Address>,
    #[command(flatten)]
    cluster: TrustFileArgs,
    /// Who can read the mail once it is released. The default is cmp2 for recipients with a card.
    #[arg(long, value_enum, env = "FAIRPOST_PROTOCOL")]
    protocol: Option<ProtocolChoice>,
    /// How long the recipient has to accept: 12h, 3d, 2w, 14 days.
    #[arg(long, value_name = "TIME", default_value = "3d", env = "FAIRPOST_EXPIRES", value_parser = span)]
    expires: Span,
    /// Write only the sealed part, without a cover mail around it.
    #[arg(long)]
    bare: bool,
    /// Seal the file byte for byte, including header fields that are private to the sender, such as Bcc, and even
    /// if it is an identity file.
    #[arg(long)]
    as_is: bool,
    /// Don't ask the cluster for the time and for its latest trust file. By default it gets two seconds to answer,
    /// after the name lookup.
    #[arg(long, env = "FAIRPOST_OFFLINE", value_parser = FalseyValueParser::new())]
    offline: bool,
    /// Have the cluster time-stamp the signed mail at once, and write this proof of posting to this file. For one
    /// recipient.
    #[arg(long, value_name = "FILE", value_parser = named())]
    post: Option<PathBuf>,
    /// Write the opening (the plaintext with the salt of its commitment) to this new file, or for several recipients
    /// into this directory. Nothing is then stored in the state directory.
    #[arg(long, value_name = "FILE", value_parser = named())]
    opening: Option<PathBuf>,
    /// Store no opening, and nothing in the state directory. Unless the mail is accepted, nothing can ever prove what
    /// it said.
    #[arg(long, conflicts_with = "opening")]
    no_opening: bool,
    /// Write to this file instead of standard output, atomically. In a directory, each recipient's mail gets a file
    /// named after the address. It replaces no key, opening, sealed mail or proof of posting.
    #[arg(long, value_name = "FILE")]
    output: Option<PathBuf>,
    /// The mail (RFC 5322), with its header; - or nothing for standard input.
    #[arg(default_value = "-")]
    mail: PathBuf,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum ProtocolChoice {
    /// Anybody who has the sealed mail and the cluster's release token.
    Cmp1,
    /// Only the recipient and the sender, with the cluster's release token. Not the cluster.
    Cmp2,
}

/// Where the results go.
struct Destinations {
    mails: OutputDestination,
    openings: Option<OutputDestination>,
    /// The files written to the state directory so far, to be removed if a later recipient's mail fails.
    state_files: Vec<PathBuf>,
}

/// The mail to seal, and the warnings about it that were printed.
struct InputMail {
    content: Box<dyn ReadSeek>,
    printed_warnings: Vec<Warning>,
}

impl SealArgs {
    pub(crate) fn run(self) -> anyhow::Result<Exit> {
        for (index, card) in self.to.iter().enumerate() {
            check_not_both_stdin(card, &self.mail)?;
            self.to.iter().take(index).try_for_each(|other| check_not_both_stdin(card, other))?;
        }
        let mut inputs: Vec<&Path> = vec![&self.who.identity, &self.cluster.cluster, &self.mail];
        inputs.extend(self.to.iter().map(PathBuf::as_path));
        if let (Some(ProtocolChoice::Cmp2), Some(address)) = (self.protocol, self.to_address.first()) {
            let message = format!(
                "--protocol cmp2 requires the recipient's card (public key), but only the address {address} was given: \
                 ask for the card, or leave out --protocol"
            );
            return Err(UsageError(message).into());
        }
        let recipient_count = self.to.len() + self.to_address.len();
        if let Some(post) = &self.post {
            if recipient_count > 1 {
                let message =
                    "--post supports only one recipient: seal the mails, and run `fairpost post` for each";
                return Err(UsageError(message.to_owned()).into());
            }
            check_no_input_overwritten(post, &inputs)?;
        }
        let other_outputs = [&self.output, &self.post].into_iter().filter_map(Option::as_deref);
        let mut destinations = Destinations {
            mails: OutputDestination::resolve(self.output.as_deref(), recipient_count, self.bare, &inputs)?,
            openings: self
                .opening
                .as_deref()
                .map(|path| OutputDestination::for_openings(path, recipient_count, &inputs, other_outputs))
                .transpose()?,
            state_files: Vec::new(),
        };
        let identity = self.who.load()?;
        let trust = trust_cache::or_cached(self.cluster.load()?);
        let recipients = self.recipients()?;
        let addresses: Vec<_> = recipients.iter().map(Recipient::address).collect();
        destinations
            .openings
            .iter()
            .chain([&destinations.mails])
            .try_for_each(|files| files.check(&addresses))?;
        self.check_outputs(&destinations, &addresses)?;
        let mut input_mail = InputMail { content: open_seekable(&self.mail)?, printed_warnings: Vec::new() };
        let (trust, now) = self.fetch_trust_and_time(trust)?;
        if let [recipient] = recipients.as_slice() {
            self.seal(&identity, recipient, &trust, now, &mut input_mail, &mut destinations)?;
            return Ok(Exit::Success);
        }
        // Reject an untrusted card before anything is written.
        recipients.iter().try_for_each(|recipient| recipient.check(&trust, now))?;
        for recipient in &recipients {
            if let Err(error) =
                self.seal(&identity, recipient, &trust, now, &mut input_mail, &mut destinations)
            {
                destinations
                    .openings
                    .into_iter()
                    .chain([destinations.mails])
                    .for_each(OutputDestination::remove_written_files);
                remove_files(destinations.state_files);
                let address = recipient.address();
                return Err(error.context(format!(
                    "encrypting the mail to {address} failed, so no mail was sealed for any recipient"
                )));
            }
        }
        Ok(Exit::Success)
    }

    fn recipients(&self) -> anyhow::Result<Vec<Recipient>> {
        let with_card = self.to.iter().map(|path| Recipient::read_card(path));
        with_card.chain(self.to_address.iter().cloned().map(Recipient::Address).map(Ok)).collect()
    }

    /// Fails if an output would replace another, or a file that can't be made again.
    fn check_outputs(&self, destinations: &Destinations, recipients: &[&Address]) -> anyhow::Result<()> {
        // With several recipients, each output is a new file in a directory, so nothing is replaced.
        let [to] = recipients else { return Ok(()) };
        let mail = destinations.mails.path(to).or_else(|| self.output.clone()).unwrap_or_else(|| "-".into());
        let opening =
            destinations.openings.as_ref().and_then(|files| files.path(to)).or_else(|| self.opening.clone());
        let outputs: Vec<_> =
            [Some(mail.as_path()), opening.as_deref(), self.post.as_deref()].into_iter().flatten().collect();
        check_distinct_outputs(&outputs)?;
        // The other outputs were checked when they were resolved.
        if let Some(path) = &self.post {
            output_guard::check(path)?;
            warn_of_pdf_name(path, "`fairpost post --pdf` writes a certificate");
        }
        Ok(())
    }

    /// The latest trust file, and the time with which to date the mail.
    fn fetch_trust_and_time(&self, trust: Trust) -> anyhow::Result<(Trust, Timestamp)> {
        if self.offline {
            return Ok((trust, fairpost::now()));
        }
        let (trust, clock_skew) =
            block_on(async { Ok(Box::pin(trust_cache::fetch_with_clock(&trust)).await) })?;
        if clock_skew.is_refused() {
            say!(
                "Warning: {clock_skew}. The mail is dated by the cluster's clock, so it can be opened; correct this \
                 machine's clock, or the cluster will refuse your status requests"
            );
        }
        Ok((trust, clock_skew.now()))
    }

    /// Seals the mail for one recipient, and writes its opening, the mail (with `--bare`, only the sealed part) and any
    /// proof of posting.
    fn seal(
        &self,
        identity: &Identity,
        recipient: &Recipient,
        trust: &Trust,
        now: Timestamp,
        input_mail: &mut InputMail,
        destinations: &mut Destinations,
    ) -> anyhow::Result<()> {
        let mut options = email::Options::default();
        options.protocol = self.protocol.map(|choice| match choice {
            ProtocolChoice::Cmp1 => Protocol::Cmp1,
            ProtocolChoice::Cmp2 => Protocol::Cmp2,
        });
        options.lifetime = self.expires;
        options.now = Some(now);
        options.bare = self.bare;
        options.as_is = self.as_is;
        options.opening = !self.no_opening;
        input_mail.content.rewind()?;
        let mut email =
            email::seal(identity, recipient.addressee(), trust, &options, &mut input_mail.content)
                .map_err(|error| explain_seal_error(error, &self.mail))?;
        email.warnings.retain(|warning| !input_mail.printed_warnings.contains(warning));
        input_mail.printed_warnings.extend_from_slice(&email.warnings);
        warn(email.warnings.drain(..));
        let terms = email.header.terms();
        let (to, protocol, expires) = (&terms.recipient.address, terms.protocol, terms.expires);
        // Write the opening first, so that no mail leaves without its opening being stored.
        let opening_file = match (&mut email.opening, &mut destinations.openings) {
            (None, _) => None,
            (Some(opening), Some(openings)) => openings.write(to, opening)?.or_else(|| self.opening.clone()),
            (Some(opening), None) => {
                let stored = SentMail::store(email.header.exchange(), opening, &email.header.header()).context(
                    "the mail was not sealed, because its opening can't be stored. Give --opening FILE, or set \
                     XDG_STATE_HOME to a writable directory that you keep",
                )?;
                destinations.state_files.extend([stored.opening.clone(), stored.header]);
                Some(stored.opening)
            }
        };
        let file = destinations.mails.write(to, &mut email.message)?;
        let location = file.map(|path| format!(" It is in {}.", path.display())).unwrap_or_default();
        say!(
            "Sealed for {to} with protocol {protocol}. The recipient must accept the mail before {expires}. \
             Keep a copy of the sealed mail. Its exchange ID is {}.{location}",
            email.header.exchange()
        );
        if let Some(path) = opening_file {
            say!("Keep the opening private. It proves what you wrote, and is in {}", path.display());
        }
        if let Some(path) = &self.post {
            proof_of_posting::post(identity, trust, &email.header, path).with_context(|| {
                "the mail is sealed (encrypted), but the cluster has not time-stamped it: run `fairpost \
                 post` on the sealed mail"
                    .to_owned()
            })?;
        }
        Ok(())
    }
}

/// Why a mail was not sealed, with the cluster's limits as `--expires` takes them.
fn explain_seal_error(error: email::Error, mail: &Path) -> anyhow::Error {
    match error {
        email::Error::Seal(seal::Error::Refused(evidence::Error::Lifetime {
            least: min, most: max, ..
        })) => {
            let (min, max) = (format_span(min), format_span(max));
            UsageError(format!("--expires: the cluster allows a deadline of {min} to {max}")).into()
        }
        email::Error::IdentityAsContent => {
            anyhow::anyhow!(
                "{}: {error}. Give the mail's file, or --as-is if you mean it",
                display_name(mail)
            )
        }
        email::Error::Draft(error) => anyhow::Error::new(error).context(display_name(mail)),
        other => other.into(),
    }
}
