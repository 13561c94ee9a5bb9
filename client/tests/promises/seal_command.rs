//! Tests that `fairpost seal` inspects its input, and reports what its user should know.

use std::fs;
use std::process::Output;

use fairpost::SealedMail;
use fairpost::identity::Identity;
use fairpost_fixtures::mock_cluster::{MockCluster, certified};
use fairpost_proto::ids::{Protocol, Verdict};

use crate::workdir::{Workdir, fairpost_command};

const LETTER: &str =
    "From: sender@example.org\nTo: recipient@example.org\nSubject: Notice\n\nThe lease ends in June.\n";

impl Workdir {
    fn run_seal(&self, mail: impl AsRef<[u8]>, arguments: &[&str]) -> Output {
        fs::write(self.folder.join("mail.eml"), mail).unwrap();
        let line = "seal --identity sender.id --cluster cluster.trust --offline mail.eml";
        fairpost_command(&self.folder, line).args(arguments).output().unwrap()
    }

    /// Seals `mail` for the recipient. Returns the decrypted mail and the command's standard error.
    fn seal_and_open(&self, mail: impl AsRef<[u8]>, arguments: &[&str]) -> (Vec<u8>, String) {
        let output = self.run_seal(mail, &[&["--to", "recipient.card"], arguments].concat());
        let stderr = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(0), "{stderr}");
        (self.open(&self.world.recipient, &output.stdout), stderr)
    }

    fn open(&self, recipient: &Identity, sealed: &[u8]) -> Vec<u8> {
        let mut mail = SealedMail::read(sealed).unwrap();
        let lock = mail.lock_for(recipient.sealing_key()).unwrap();
        let token = self.world.token(Verdict::Released, mail.exchange());
        let mut opened = Vec::new();
        mail.unlock(&lock, &token, &mut opened).unwrap();
        opened
    }

    /// Creates a certified identity, and writes its card to `NAME.card`.
    fn add_user(&self, name: &str) -> Identity {
        let now = fairpost::now();
        let identity = certified(&self.folder.join("ca"), &format!("{name}@example.org"), 30, now);
        fs::write(self.folder.join(format!("{name}.card")), identity.card(now).unwrap()).unwrap();
        identity
    }

    fn list_files(&self, folder: &str) -> Vec<String> {
        let listed = fs::read_dir(self.folder.join(folder)).unwrap();
        let mut names: Vec<String> =
            listed.map(|file| file.unwrap().file_name().into_string().unwrap()).collect();
        names.sort();
        names
    }
}

#[test]
fn seal_removes_bcc_fields() {
    let dir = Workdir::new();
    let sent = LETTER.replace("Subject:", "Bcc: lawyer@example.com\nX-Identity-Key: id1\nSubject:");
    let (opened, stderr) = dir.seal_and_open(&sent, &[]);
    assert_eq!(String::from_utf8(opened).unwrap(), LETTER);
    assert!(stderr.contains("Bcc, X-Identity-Key (--as-is keeps it)"), "{stderr}");
    let (opened, stderr) = dir.seal_and_open(&sent, &["--as-is"]);
    assert_eq!(String::from_utf8(opened).unwrap(), sent);
    assert!(!stderr.contains("Warning"), "{stderr}");
}

#[test]
fn an_empty_file_is_not_sealed() {
    let dir = Workdir::new();
    for arguments in [&["--to", "recipient.card"][..], &["--to", "recipient.card", "--as-is"]] {
        let refused = dir.run_seal("", arguments);
        let stderr = String::from_utf8(refused.stderr).unwrap();
        assert_eq!((refused.status.code(), refused.stdout.as_slice()), (Some(1), &b""[..]));
        assert!(stderr.contains("mail.eml: the mail is empty"), "{stderr}");
    }
}

#[test]
fn other_files_are_sealed_with_a_warning() {
    let dir = Workdir::new();
    for (file, expected) in [
        (&b"%PDF-1.7\n%%EOF\n"[..], "this is a PDF file"),
        (
            b"The lease ends in June.\n",
            "such as From or Subject. The recipient's mail program can't display it.",
        ),
        (b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1\0\0\0\0", "Outlook"),
        (
            b"From: carol@example.com\nTo: dave@example.com\n\nHello\n",
            "from carol@example.com to dave@example.com",
        ),
    ] {
        let (opened, stderr) = dir.seal_and_open(file, &[]);
        assert!(opened == file && stderr.contains(expected), "{stderr}");
    }
    let (_, stderr) = dir.seal_and_open(LETTER, &[]);
    assert_eq!(
        stderr.lines().count(),
        2,
        "only the summary and the opening's path, and no warning: {stderr}"
    );
}

#[test]
fn a_mail_too_large_to_send_gets_a_warning() {
    let dir = Workdir::new();
    let mail = format!("{LETTER}{}", "0123456789abcdef\n".repeat(900_000));
    let (opened, stderr) = dir.seal_and_open(&mail, &[]);
    assert!(opened == mail.as_bytes());
    assert!(stderr.contains("the sealed mail has 21 MB"), "{stderr}");
    let (_, stderr) = dir.seal_and_open(&mail, &["--bare"]);
    assert!(!stderr.contains("Warning"), "{stderr}");
}

#[test]
fn each_of_several_recipients_gets_a_mail() {
    let dir = Workdir::new();
    let (carol, dave) = (dir.add_user("carol"), dir.add_user("dave"));
    fs::create_dir(dir.folder.join("sealed")).unwrap();
    let arguments = ["--to", "carol.card", "--to", "dave.card", "--output", "sealed"];
    let sealed = dir.run_seal(LETTER, &arguments);
    let stderr = String::from_utf8(sealed.stderr).unwrap();
    assert_eq!(sealed.status.code(), Some(0), "{stderr}");
    assert!(
        stderr.contains("Sealed for dave@example.org") && stderr.contains("sealed/dave@example.org.eml"),
        "{stderr}"
    );
    assert_eq!(dir.list_files("sealed"), ["carol@example.org.eml", "dave@example.org.eml"]);
    for person in [&carol, &dave] {
        let sealed = fs::read(dir.folder.join(format!("sealed/{}.eml", person.address()))).unwrap();
        assert_eq!(dir.open(person, &sealed), LETTER.as_bytes());
    }
    // Existing sealed mails are not overwritten.
    let second_run = dir.run_seal(LETTER, &arguments);
    assert_eq!(second_run.status.code(), Some(1));
    assert!(String::from_utf8(second_run.stderr).unwrap().contains("carol@example.org.eml already exists"));
}

#[test]
fn somebody_without_a_card_gets_a_mail() {
    let dir = Workdir::new();
    let (carol, mail) = (dir.add_user("carol"), "Subject: Notice\n\nThe lease ends in June.\n");
    let sealed = dir.run_seal(mail, &["--to-address", "Carol <carol@Example.org>"]);
    let stderr = String::from_utf8(sealed.stderr).unwrap();
    assert!(stderr.contains("Sealed for carol@example.org with protocol CMP1"), "{stderr}");
    assert_eq!(SealedMail::read(sealed.stdout.as_slice()).unwrap().terms().recipient.key, None);
    assert_eq!(dir.open(&carol, &sealed.stdout), mail.as_bytes());

    // A recipient with a card still gets CMP2.
    fs::create_dir(dir.folder.join("sealed")).unwrap();
    let arguments = ["--to", "recipient.card", "--to-address", "carol@example.org", "--output", "sealed"];
    assert_eq!(dir.run_seal(mail, &arguments).status.code(), Some(0));
    for (address, protocol) in
        [("recipient@example.org", Protocol::Cmp2), ("carol@example.org", Protocol::Cmp1)]
    {
        let sealed = fs::read(dir.folder.join(format!("sealed/{address}.eml"))).unwrap();
        assert_eq!(SealedMail::read(sealed.as_slice()).unwrap().terms().protocol, protocol);
    }

    for (arguments, expected) in [
        (&["--to-address", "carol@example.org", "--protocol", "cmp2"][..], "ask for the card"),
        (&["--to-address", "carol"], "carol"),
        (&[], "--to"),
    ] {
        let refused = dir.run_seal(mail, arguments);
        let stderr = String::from_utf8(refused.stderr).unwrap();
        assert_eq!(refused.status.code(), Some(64), "{stderr}");
        assert!(stderr.contains(expected), "{stderr}");
    }
}

#[test]
fn nobody_gets_a_mail_if_one_fails() {
    let dir = Workdir::new();
    dir.add_user("carol");
    let stranger = MockCluster::new().recipient.card(fairpost::now()).unwrap();
    fs::write(dir.folder.join("stranger.card"), stranger).unwrap();
    fs::create_dir(dir.folder.join("sealed")).unwrap();
    let (carol, to_folder) = (["--to", "carol.card"], ["--output", "sealed"]);
    for (code, arguments, expected) in [
        (1, [&carol[..], &["--to", "stranger.card"], &to_folder].concat(), "stranger.card"),
        (1, [&carol[..], &["--to", "nobody.card"], &to_folder].concat(), "nobody.card"),
        (64, [&carol[..], &carol, &to_folder].concat(), "carol@example.org is given twice"),
        (64, [&carol[..], &["--to", "recipient.card"]].concat(), "an existing directory"),
        (
            64,
            [&carol[..], &["--to", "recipient.card", "--output", "new.eml"]].concat(),
            "an existing directory",
        ),
        (64, ["--to", "-", "--to", "-", "--output", "sealed"].to_vec(), "standard input"),
    ] {
        let refused = dir.run_seal(LETTER, &arguments);
        let stderr = String::from_utf8(refused.stderr).unwrap();
        assert_eq!((refused.status.code(), refused.stdout.as_slice()), (Some(code), &b""[..]), "{stderr}");
        assert!(stderr.contains(expected), "{stderr}");
        assert_eq!(dir.list_files("sealed"), [""; 0], "{arguments:?}");
    }
}

#[test]
fn expires_accepts_common_spellings_of_durations() {
    let dir = Workdir::new();
    for (expires, days) in [("2w", 14), ("14 days", 14), ("1 week", 7), ("36 Hours", 1)] {
        let sealed = dir.run_seal(LETTER, &["--to", "recipient.card", "--expires", expires]);
        let terms = SealedMail::read(sealed.stdout.as_slice()).unwrap().terms().clone();
        assert_eq!(terms.created.distance(terms.expires).millis() / 86_400_000, days, "{expires}");
    }
    let refused = dir.run_seal(LETTER, &["--to", "recipient.card", "--expires", "20 weeks"]);
    assert_eq!(refused.status.code(), Some(64));
    assert!(String::from_utf8(refused.stderr).unwrap().contains("to 90d"));
}
