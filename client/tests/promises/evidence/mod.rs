//! Tests the evidence for a court: openings, delivery certificates with a mail's history, and PDF seals.
//!
//! If `FAIRPOST_KEEP_PDFS` names a directory, the tests save their delivery certificates there for inspection.

mod bought;
mod opening;
mod pki;
mod revisions;
mod scripts;
mod seal;
mod slow;
mod story;

use std::fs;
use std::io::Cursor;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;

use fairpost::client::{Client, Options};
use fairpost::delivery_certificate::Certificate;
use fairpost::seal::{Addressee, seal_with_opening};
use fairpost::{PostingProof, Proof, SealedMail, Verdict};
use fairpost_fixtures::mock_cluster::Behaviour::Honest;
use fairpost_fixtures::mock_cluster::MockCluster;
use fairpost_proto::proof::Claim;
use serde_json::Value;
use tokio::task::JoinSet;

/// The second attachment is in Latin-1, and its name has markup and a right-to-left override.
const LETTER: &[u8] = b"From: sender@example.org\r\nMessage-ID: <notice-17@example.org>\r\n\
    Subject: =?utf-8?q?K=C3=BCndigung_<script>alert(1)</script>_{_$to_}?=\r\n\
    Content-Type: multipart/mixed; boundary=b\r\n\r\n\
    --b\r\n\r\nYour lease ends. /ByteRange [0 1 2 3]\r\n\
    --b\r\nContent-Type: application/pdf; name=notice.pdf\r\nContent-Transfer-Encoding: base64\r\n\r\nYWJj\r\n\
    --b\r\nContent-Type: text/plain; charset=iso-8859-1\r\nContent-Transfer-Encoding: quoted-printable\r\n\
    Content-Disposition: attachment; filename*=utf-8''%3Cb%3E%E2%80%AEfdp.exe\r\n\r\ngr=FC=DFe\r\n--b--\r\n";

/// [`LETTER`], sealed and posted in a running cluster.
struct PostedMail {
    world: Arc<MockCluster>,
    folder: PathBuf,
    sealed: Vec<u8>,
    opening: Vec<u8>,
    posting: PostingProof,
    _nodes: Arc<JoinSet<()>>,
}

impl PostedMail {
    async fn new() -> Self {
        Self::with_letter(LETTER).await
    }

    async fn with_letter(letter: &[u8]) -> Self {
        let world = MockCluster::new();
        let nodes = Arc::new(world.serve([Honest; 4]));
        Self::post(world.write_files(), world, nodes, letter).await
    }

    /// Seals and posts another mail in the same cluster.
    async fn another(&self) -> Self {
        Self::post(self.folder.clone(), Arc::clone(&self.world), Arc::clone(&self._nodes), LETTER).await
    }

    async fn post(folder: PathBuf, world: Arc<MockCluster>, nodes: Arc<JoinSet<()>>, letter: &[u8]) -> Self {
        let (mut sealed, mut opening, card) = (Vec::new(), Vec::new(), world.card());
        let (to, mail) = (Addressee::Card(&card), Cursor::new(letter));
        seal_with_opening(
            &world.sender,
            to,
            &world.trust,
            Default::default(),
            mail,
            &mut sealed,
            &mut opening,
        )
        .unwrap();
        let client = Client::new(world.trust.clone(), Options::default()).unwrap();
        let posting =
            client.post(&world.sender, &SealedMail::read(sealed.as_slice()).unwrap()).await.unwrap();
        Self { world, folder, sealed, opening, posting, _nodes: nodes }
    }

    fn mail(&self) -> SealedMail {
        SealedMail::read(self.sealed.as_slice()).unwrap()
    }

    fn proof(&self, verdict: Verdict) -> Proof {
        self.world.proof(&self.mail(), verdict, Claim::Verdict)
    }

    /// Returns a delivery certificate that includes the proof of posting and the opening.
    fn certificate<'c>(&'c self, proof: &'c Proof) -> Certificate<'c> {
        Certificate::new(proof, &self.world.trust)
            .posting(&self.posting)
            .opening(&self.opening)
            .describe_mail()
    }

    fn posting_certificate(&self) -> Certificate<'_> {
        Certificate::of_posting(&self.posting, &self.world.trust).opening(&self.opening)
    }

    fn write(&self, name: &str, bytes: impl AsRef<[u8]>) {
        fs::write(self.folder.join(name), bytes).unwrap();
    }

    fn read(&self, name: &str) -> Vec<u8> {
        fs::read(self.folder.join(name)).unwrap()
    }

    fn fairpost(&self, line: &str) -> CommandOutput {
        run(&self.folder, env!("CARGO_BIN_EXE_fairpost"), line)
    }

    /// Runs `fairpost verify` on `file`, and returns its exit code and JSON output.
    fn verify(&self, file: &[u8], flags: &str) -> (i32, Value) {
        self.write("given", file);
        let output = self.fairpost(&format!("verify -o json {flags} given"));
        (output.code, serde_json::from_str(&output.stdout).unwrap_or(Value::String(output.stderr)))
    }

    /// Returns the text of all pages, with whitespace collapsed.
    fn pdf_text(&self, pdf: &[u8]) -> String {
        self.write("words.pdf", pdf);
        run(&self.folder, "pdftotext", "-raw words.pdf -")
            .expect(0)
            .split_whitespace()
            .collect::<Vec<_>>()
            .join(" ")
    }
}

struct CommandOutput {
    code: i32,
    stdout: String,
    stderr: String,
}

impl CommandOutput {
    /// Asserts that the exit code is `code`, and returns standard output followed by standard error.
    #[track_caller]
    fn expect(self, code: i32) -> String {
        assert_eq!(self.code, code, "{}{}", self.stdout, self.stderr);
        self.stdout + &self.stderr
    }
}

fn run(folder: &Path, program: impl AsRef<Path>, line: &str) -> CommandOutput {
    let program = program.as_ref();
    let mut command = Command::new(program);
    command.args(line.split_whitespace()).current_dir(folder).stdin(Stdio::null());
    command.env("SOFTHSM2_CONF", folder.join("softhsm2.conf")).env("FAIRPOST_OFFLINE", "1");
    command.env("FAIRPOST_CLUSTER", "cluster.trust").env("FAIRPOST_IDENTITY", "sender.id");
    let output = tokio::task::block_in_place(|| command.output());
    assert!(output.is_ok(), "this needs {}, which `tools/setup test` installs", program.display());
    let (output, text) = (output.unwrap(), |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned());
    CommandOutput {
        code: output.status.code().unwrap(),
        stdout: text(&output.stdout),
        stderr: text(&output.stderr),
    }
}

#[track_caller]
fn assert_has(text: &str, expected: &[&str]) {
    for part in expected {
        assert!(text.contains(part), "{part:?} is missing: {text}");
    }
}

fn save_for_inspection(name: &str, bytes: &[u8]) {
    if let Some(folder) = std::env::var_os("FAIRPOST_KEEP_PDFS") {
        fs::write(Path::new(&folder).join(name), bytes).unwrap();
    }
}

fn mail_with_attachment(file: &[u8]) -> Vec<u8> {
    let mail = mail_builder::MessageBuilder::new().subject("Posted").text_body("See the attachment.");
    mail.attachment("application/octet-stream", "file", file).write_to_vec().unwrap()
}

/// Returns `bytes` with the first occurrence of `old` replaced by `new`.
fn replaced(bytes: &[u8], old: &[u8], new: &[u8]) -> Vec<u8> {
    let offset = bytes.windows(old.len()).position(|window| window == old).unwrap();
    [&bytes[..offset], new, &bytes[offset + old.len()..]].concat()
}
