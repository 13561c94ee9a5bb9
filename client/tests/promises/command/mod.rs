//! Tests the `fairpost` command as its users run it: files, pipes and exit codes.

mod identities;
mod opening;
mod outputs;
mod sealing;
mod showing;
mod stored_evidence;
mod verifying;
mod waiting;

use std::process::Output;

use fairpost::SealedMail;
use fairpost::identity::Identity;
use fairpost_fixtures::mock_cluster::{Behaviour, with_certificate};
use fairpost_proto::ids::{Timestamp, Verdict};
use fairpost_proto::proof::Claim;
use serde_json::Value;

use crate::workdir::{Workdir, fairpost_command, watchdog};

impl Workdir {
    fn json(&self, code: i32, line: &str) -> Value {
        serde_json::from_slice(&self.expect(code, line)).unwrap()
    }

    /// Puts a new mail in place of `sealed.eml`.
    fn seal(&self, protocol: &str) {
        let _ = std::fs::remove_file(self.folder.join("sealed.eml"));
        let line =
            "seal --identity sender.id --to recipient.card --cluster cluster.trust --output sealed.eml";
        assert_eq!(self.expect(0, &format!("{line} --protocol {protocol} mail.eml")), b"");
    }

    fn read_sealed(&self) -> SealedMail {
        SealedMail::read(self.read("sealed.eml").as_slice()).unwrap()
    }

    /// Writes the recipient's identity, with an expired certificate, to the file `name`.
    fn write_expired_identity(&self, name: &str) {
        let issued_at = Timestamp::from_seconds(fairpost::now().seconds() - 2 * 86_400).unwrap();
        let identity = Identity::load(&self.folder.join("recipient.id")).unwrap();
        with_certificate(identity, &self.folder.join("ca"), 1, issued_at)
            .create(&self.folder.join(name))
            .unwrap();
    }

    fn write_proof(&self, verdict: Verdict, claim: Claim) {
        self.write("proof", &self.world.proof(&self.read_sealed(), verdict, claim).to_bytes());
    }
}

const RECIPIENT: &str = "--identity recipient.id --cluster cluster.trust sealed.eml";
const SENDER: &str = "--identity sender.id --cluster cluster.trust sealed.eml";
/// A short timeout for commands that are expected to time out. Other commands get a long one, so that they don't fail
/// on a busy machine.
const SHORT_TIMEOUT: &str = "--timeout 2s";

/// Runs a command that is expected to time out with exit code `code`. On a busy machine, servers without a quorum may
/// not respond within [`SHORT_TIMEOUT`], so they get more time.
fn run_until_timeout(dir: &Workdir, code: i32, line: &str) -> Output {
    if code == 3 { dir.run(&line.replace(SHORT_TIMEOUT, "--timeout 8s")) } else { dir.run(line) }
}

fn start_cluster(behaviours: [Behaviour; 4]) -> (Workdir, tokio::task::JoinSet<()>) {
    let dir = Workdir::new();
    let nodes = dir.world.serve(behaviours);
    (dir, nodes)
}

#[test]
fn wrong_usage_exits_with_64_and_help_with_0() {
    let dir = Workdir::new();
    dir.expect(64, "");
    dir.expect(64, "seel");
    dir.expect(64, "verify proof");
    dir.expect(
        64,
        "seal --identity sender.id --to recipient.card --cluster cluster.trust --expires soon mail.eml",
    );
    let too_long =
        "seal --identity sender.id --to recipient.card --cluster cluster.trust --expires 91d mail.eml";
    dir.expect_stderr(64, too_long, "to 90d");
    dir.expect(64, "identity new nobody --out x.id");
    dir.expect(64, "identity new carol@example.org --out x.id --ca ca --days 0");
    assert!(!dir.folder.join("x.id").exists());
    let help = String::from_utf8(dir.expect(0, "verify --help")).unwrap();
    assert!(help.contains("Example"), "{help}");
    dir.expect(0, "--version");
}

#[test]
fn completions_and_man_pages_are_made() {
    let dir = Workdir::new();
    assert!(String::from_utf8(dir.expect(0, "completions bash")).unwrap().contains("fairpost"));
    dir.expect(0, "man --out new");
    assert!(String::from_utf8(dir.read("new/fairpost-seal.1")).unwrap().contains("seal"));
}
