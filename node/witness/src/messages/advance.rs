//! The one call of [direct rounds](crate::direct), and its reply. Both are parsed here, but not yet verified.

use std::time::Duration;

use fairpost_proto::cbor::{self, Reader, Writer};
use fairpost_proto::cose::Signed;
use fairpost_proto::ids::{ExchangeId, Verdict};
use fairpost_proto::log_entry::{self, ClientCommand, Command, NewRoundJustification};
use fairpost_proto::quorum::Quorum;
use fairpost_proto::threshold_signing::{SignatureShare, Token};
use fairpost_proto::vote::{QuorumCertificate, Vote};
use fairpost_proto::voting_round::{QuorumCertificateAck, RoundChangeStatement};

/// The size limit of an encoded request or reply.
pub(crate) const MAX_BYTES: usize = log_entry::MAX_BYTES;
/// The limit for a message's evidence: one item for each verdict, and for each of two quorum certificates.
pub(crate) const MAX_EVIDENCE: usize = 6;

/// What the sender knows of a mail. A driver sends every member's signatures, and a member mostly its own.
#[derive(Clone, Debug, Default)]
pub struct MailProgress {
    pub evidence: Vec<ClientCommand>,
    /// An encoded revocation that forbids evidence which the receiver has sent.
    pub revocation: Option<Vec<u8>>,
    /// At most one for each member: its latest.
    pub statements: Vec<Signed<RoundChangeStatement>>,
    pub opening: Option<NewRoundJustification>,
    /// At most one for each member: its latest.
    pub votes: Vec<Signed<Vote>>,
    /// The highest quorum certificate of this epoch. `evidence` has what its leaf names, unless that is erased.
    pub certificate: Option<QuorumCertificate>,
    /// Those of `certificate`.
    pub acknowledgements: Vec<Signed<QuorumCertificateAck>>,
    pub token: Option<(Verdict, [u8; Token::SIZE])>,
}

#[derive(Clone, Debug)]
pub struct AdvanceRequest {
    pub exchange: ExchangeId,
    pub progress: MailProgress,
    /// Whether a quorum was [ready](MemberStatus::Ready), so that the driver asks for first statements.
    pub is_quorum_ready: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MemberStatus {
    #[default]
    NotReady,
    /// The member would give a statement.
    Ready,
    /// It has the proof.
    Settled,
    /// It had the proof, and has erased the evidence.
    Erased,
    /// It takes no part, because an earlier epoch has decided the mail or may have. Its history has any record.
    EarlierEpoch,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReceiptStatus {
    #[default]
    Absent,
    /// The member has synced a timely receipt.
    Recorded,
    /// It has none, and the deadline has passed by its clock.
    TooLate,
}

#[derive(Clone, Debug, Default)]
pub struct AdvanceReply {
    pub progress: MailProgress,
    pub share: Option<(Verdict, SignatureShare)>,
    pub status: MemberStatus,
    pub receipt: ReceiptStatus,
    /// When this caller's timer ends at the member, if one is running.
    pub remaining_time: Option<Duration>,
}

/// Why a request or reply cannot be parsed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("the message of a direct round has {0} bytes, the limit is {MAX_BYTES}")]
    TooLarge(usize),
    #[error("the message of a direct round is malformed: {0}")]
    Cbor(#[from] cbor::Error),
    #[error("the message of a direct round has a malformed {field}: {problem}")]
    Field { field: &'static str, problem: String },
}

impl AdvanceRequest {
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::new();
        writer.array(3).bytes(self.exchange.as_bytes());
        self.progress.write(&mut writer);
        writer.uint(self.is_quorum_ready.into()).finish()
    }

    pub fn parse(bytes: &[u8]) -> Result<Self, Error> {
        let mut reader = open(bytes)?;
        reader.array_of("the request", 3, "3")?;
        let exchange = ExchangeId::new(reader.bytes32("the exchange id")?);
        let progress = MailProgress::read(&mut reader)?;
        let is_quorum_ready = read_choice(&mut reader, "readiness", &[false, true])?;
        reader.finish()?;
        Ok(Self { exchange, progress, is_quorum_ready })
    }
}

impl AdvanceReply {
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::new();
        self.progress.write(writer.array(5));
        write_signature(&mut writer, self.share.map(|(verdict, share)| (verdict, share.to_bytes())));
        writer.uint(self.status as u64).uint(self.receipt as u64);
        match self.remaining_time {
            None => writer.null(),
            // Rounded up, so that the next call does not come just too early.
            Some(time) => writer.uint(u64::try_from(time.as_micros().div_ceil(1000)).unwrap_or(u64::MAX)),
        };
        writer.finish()
    }

    pub fn parse(bytes: &[u8]) -> Result<Self, Error> {
        use MemberStatus::{EarlierEpoch, Erased, NotReady, Ready, Settled};
        use ReceiptStatus::{Absent, Recorded, TooLate};
        let mut reader = open(bytes)?;
        reader.array_of("the reply", 5, "5")?;
        let progress = MailProgress::read(&mut reader)?;
        let share = read_signature(&mut reader, "signature share", SignatureShare::parse)?;
        let status = read_choice(&mut reader, "status", &[NotReady, Ready, Settled, Erased, EarlierEpoch])?;
        let receipt = read_choice(&mut reader, "receipt status", &[Absent, Recorded, TooLate])?;
        let remaining_time = if reader.null() { None } else { Some(Duration::from_millis(reader.uint()?)) };
        reader.finish()?;
        Ok(Self { progress, share, status, receipt, remaining_time })
    }
}

impl MailProgress {
    fn write(&self, writer: &mut Writer) {
        let opening = self.opening.clone().map(|opening| Command::Round(opening).to_bytes());
        writer.array(8);
        write_list(writer, self.evidence.iter().map(|command| Command::Party(command.clone()).to_bytes()));
        writer.bytes_or_null(self.revocation.as_deref());
        write_list(writer, self.statements.iter().map(Signed::bytes));
        writer.bytes_or_null(opening.as_deref());
        write_list(writer, self.votes.iter().map(Signed::bytes));
        writer.bytes_or_null(self.certificate.as_ref().map(QuorumCertificate::to_bytes).as_deref());
        write_list(writer, self.acknowledgements.iter().map(Signed::bytes));
        write_signature(writer, self.token);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, Error> {
        let parse_evidence = |bytes: &[u8]| match Command::parse(bytes).map_err(|error| error.to_string())? {
            Command::Party(command) => Ok(command),
            _ => Err("it is no party's request".to_owned()),
        };
        let parse_opening = |bytes: &[u8]| match Command::parse(bytes).map_err(|error| error.to_string())? {
            Command::Round(opening) => Ok(opening),
            _ => Err("it opens no round".to_owned()),
        };
        reader.array_of("the mail's progress", 8, "8")?;
        Ok(Self {
            evidence: read_list(reader, "evidence", MAX_EVIDENCE, parse_evidence)?,
            revocation: reader.bytes_or_null()?.map(<[u8]>::to_vec),
            statements: read_list(reader, "statement", Quorum::MAX_SERVERS, Signed::parse)?,
            opening: read_optional(reader, "opening", parse_opening)?,
            votes: read_list(reader, "vote", Quorum::MAX_SERVERS, Signed::parse)?,
            certificate: read_optional(reader, "quorum certificate", QuorumCertificate::parse)?,
            acknowledgements: read_list(reader, "acknowledgement", Quorum::MAX_SERVERS, Signed::parse)?,
            token: read_signature(reader, "token", |bytes| <[u8; Token::SIZE]>::try_from(bytes))?,
        })
    }
}

const fn open(bytes: &[u8]) -> Result<Reader<'_>, Error> {
    if bytes.len() > MAX_BYTES { Err(Error::TooLarge(bytes.len())) } else { Ok(Reader::new(bytes)) }
}

fn malformed(field: &'static str, problem: impl ToString) -> Error {
    Error::Field { field, problem: problem.to_string() }
}

fn write_list(writer: &mut Writer, items: impl ExactSizeIterator<Item = impl AsRef<[u8]>>) {
    writer.array(items.len());
    for item in items {
        writer.bytes(item.as_ref());
    }
}

fn read_list<T, E: ToString>(
    reader: &mut Reader<'_>,
    field: &'static str,
    limit: usize,
    parse: impl Fn(&[u8]) -> Result<T, E>,
) -> Result<Vec<T>, Error> {
    let count = reader.array(field, limit as u64)?;
    (0..count).map(|_| parse(reader.bytes()?).map_err(|problem| malformed(field, problem))).collect()
}

fn read_optional<T, E: ToString>(
    reader: &mut Reader<'_>,
    field: &'static str,
    parse: impl Fn(&[u8]) -> Result<T, E>,
) -> Result<Option<T>, Error> {
    reader.bytes_or_null()?.map(parse).transpose().map_err(|problem| malformed(field, problem))
}

fn read_choice<T: Copy>(reader: &mut Reader<'_>, field: &'static str, choices: &[T]) -> Result<T, Error> {
    let code = reader.uint()?;
    let choice = usize::try_from(code).ok().and_then(|index| choices.get(index));
    choice.copied().ok_or_else(|| malformed(field, format!("code {code} is unknown")))
}

fn write_signature(writer: &mut Writer, signature: Option<(Verdict, impl AsRef<[u8]>)>) {
    match signature {
        None => writer.null(),
        Some((verdict, bytes)) => writer.array(2).uint(verdict.code().into()).bytes(bytes.as_ref()),
    };
}

fn read_signature<T, E: ToString>(
    reader: &mut Reader<'_>,
    field: &'static str,
    parse: impl Fn(&[u8]) -> Result<T, E>,
) -> Result<Option<(Verdict, T)>, Error> {
    if reader.null() {
        return Ok(None);
    }
    reader.array_of(field, 2, "2")?;
    let verdict = u8::try_from(reader.uint()?).ok().and_then(Verdict::from_code);
    let verdict = verdict.ok_or_else(|| malformed(field, "its verdict is unknown"))?;
    Ok(Some((verdict, parse(reader.bytes()?).map_err(|problem| malformed(field, problem))?)))
}
