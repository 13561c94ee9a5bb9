//! Tests that a sender who gives `fairpost seal` no option can still prove a letter that nobody accepted.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use fairpost::delivery_certificate::{self, MAX_SEALED};
use fairpost_fixtures::mock_cluster::Behaviour::Honest;
use fairpost_fixtures::mock_cluster::MAIL;

use super::{RECIPIENT, SENDER, Workdir, start_cluster};

const SEAL: &str = "seal --identity sender.id --cluster cluster.trust mail.eml";
const VERIFY: &str = "verify --cluster cluster.trust";

impl Workdir {
    /// Seals as `fairpost seal > sealed.eml` does. Returns the path that the command names last.
    fn seal_to_stdout(&self, options: &str) -> String {
        let output = self.run(&format!("{SEAL} {options}"));
        let stderr = String::from_utf8(output.stderr).unwrap();
        assert!(output.status.success(), "{stderr}");
        self.write("sealed.eml", &output.stdout);
        stderr.split_whitespace().last().unwrap().to_owned()
    }

    fn sent_directory(&self) -> PathBuf {
        self.folder.join("state/fairpost/sent")
    }

    /// Returns the letter that a certificate proves to somebody who has only that and the trust file.
    fn letter_proved_by(&self, certificate: &[u8]) -> Option<Vec<u8>> {
        let judge = Workdir::new();
        judge.write("cluster.trust", &self.read("cluster.trust"));
        judge.write("certificate.pdf", certificate);
        judge.run(&format!("{VERIFY} certificate.pdf --output letter.eml"));
        fs::read(judge.folder.join("letter.eml")).ok()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_default_certificate_proves_the_letter_whatever_the_verdict() {
    for (recipient, answer) in [
        ("--to recipient.card", format!("refuse {RECIPIENT}")),
        ("--to-address recipient@example.org", format!("withdraw {SENDER}")),
        ("--to recipient.card", format!("open {RECIPIENT}")),
    ] {
        let (dir, _nodes) = start_cluster([Honest; 4]);
        dir.seal_to_stdout(recipient);
        dir.expect(0, &answer);
        let certificate = dir.expect(0, &format!("proof {SENDER} --pdf"));
        assert_eq!(dir.letter_proved_by(&certificate).as_deref(), Some(MAIL), "{answer}");
        let for_passing_on = dir.expect(0, &format!("proof {SENDER} --pdf --without-content"));
        assert_eq!(dir.letter_proved_by(&for_passing_on), None, "{answer}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_opening_is_private_and_each_command_names_it() {
    let (dir, _nodes) = start_cluster([Honest; 4]);
    let opening = dir.seal_to_stdout("--to recipient.card");
    let expected_path = dir.sent_directory().join(format!("{}.opening", dir.read_sealed().exchange()));
    assert_eq!(PathBuf::from(&opening), expected_path);
    let mode = |path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!((mode(expected_path), mode(dir.sent_directory())), (0o600, 0o700));

    dir.expect(0, &format!("refuse {RECIPIENT}"));
    dir.expect_stderr(0, &format!("proof {SENDER} --output proof"), &opening);
    let verify = format!("{VERIFY} proof --mail sealed.eml --output letter.eml");
    dir.expect_stderr(5, &verify, &opening);
    assert!(!dir.folder.join("letter.eml").exists());
    dir.expect(0, &format!("{verify} --opening {opening}"));
    assert_eq!(dir.read("letter.eml"), MAIL);
}

#[tokio::test(flavor = "multi_thread")]
async fn verify_says_whether_an_unaccepted_letter_is_proved() {
    let (dir, _nodes) = start_cluster([Honest; 4]);
    dir.seal_to_stdout("--to recipient.card");
    dir.expect(0, &format!("refuse {RECIPIENT}"));
    for (option, content) in [("", "shown by the sender's opening"), ("--without-content", "none")] {
        dir.write("certificate.pdf", &dir.expect(0, &format!("proof {SENDER} --pdf {option}")));
        let report = String::from_utf8(dir.expect(0, &format!("{VERIFY} certificate.pdf"))).unwrap();
        let row = report.lines().find_map(|line| line.strip_prefix("Content ")).unwrap();
        assert!(row.trim_start().starts_with(content), "{report}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn neither_the_recipients_certificate_nor_one_of_posting_gets_the_opening() {
    let (dir, _nodes) = start_cluster([Honest; 4]);
    dir.seal_to_stdout("--to recipient.card");
    dir.write("posting.pdf", &dir.expect(0, &format!("post {SENDER} --pdf")));
    dir.expect(0, &format!("refuse {RECIPIENT}"));
    for certificate in [dir.read("posting.pdf"), dir.expect(0, &format!("proof {RECIPIENT} --pdf"))] {
        assert_eq!(delivery_certificate::read(certificate.as_slice()).unwrap().unwrap().opening, None);
    }
    dir.expect(5, &format!("{VERIFY} posting.pdf --mail sealed.eml --output letter.eml"));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_exchange_id_proves_a_letter_whose_sealed_mail_is_lost() {
    for answer in ["refuse", "open"] {
        let (dir, _nodes) = start_cluster([Honest; 4]);
        dir.seal_to_stdout("--to recipient.card");
        let sender = SENDER.replace("sealed.eml", &dir.read_sealed().exchange().to_string());
        assert_eq!(dir.json(0, &format!("status -o json {sender}"))["verdict"], "undecided");
        dir.expect(0, &format!("{answer} {RECIPIENT}"));
        dir.seal_to_stdout("--to recipient.card");
        let certificate = dir.expect(0, &format!("proof {sender} --pdf"));
        assert_eq!(dir.letter_proved_by(&certificate).as_deref(), Some(MAIL), "{answer}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_or_oversized_opening_still_gives_a_certificate() {
    let (dir, _nodes) = start_cluster([Honest; 4]);
    let opening = dir.seal_to_stdout("--to recipient.card");
    dir.expect(0, &format!("refuse {RECIPIENT}"));
    fs::File::options().write(true).open(&opening).unwrap().set_len(MAX_SEALED as u64 + 1).unwrap();
    dir.expect_stderr(0, &format!("proof {SENDER} --pdf"), &format!("--opening`. It is in {opening}"));
    fs::remove_file(opening).unwrap();
    dir.expect_stderr(0, &format!("proof {SENDER} --pdf"), "does not prove what you wrote");
}

#[test]
fn each_recipients_opening_is_stored_apart_from_the_sealed_mails() {
    let dir = Workdir::new();
    fs::create_dir(dir.folder.join("out")).unwrap();
    dir.expect(0, &format!("{SEAL} --to recipient.card --to-address carl@example.org --output out"));
    let count_files = |directory: PathBuf, extension: &str| {
        let paths = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
        paths.filter(|path| path.extension().unwrap() == extension).count()
    };
    assert_eq!(count_files(dir.sent_directory(), "opening"), 2);
    assert_eq!(count_files(dir.folder.join("out"), "opening"), 0);
}

#[test]
fn no_mail_leaves_if_its_opening_cannot_be_stored() {
    let dir = Workdir::new();
    dir.write("state", b"not a directory");
    let seal = format!("{SEAL} --to recipient.card");
    assert_eq!(dir.expect(1, &seal), b"");
    dir.expect_stderr(
        1,
        &format!("{seal} --output sealed.eml"),
        "Give --opening FILE, or set XDG_STATE_HOME",
    );
    assert!(!dir.folder.join("sealed.eml").exists());
    dir.expect(0, &format!("{seal} --opening opening"));
}

#[test]
fn a_sender_can_keep_the_plaintext_out_of_the_state_directory() {
    let dir = Workdir::new();
    for option in ["--no-opening", "--opening opening"] {
        dir.seal_to_stdout(&format!("--to recipient.card {option}"));
        assert!(!dir.sent_directory().exists(), "{option}");
    }
}
