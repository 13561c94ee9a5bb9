//! Tests that no option overwrites a file that can't be recreated, and that mistaken file names are caught.

use std::fs;
use std::io::{self, Cursor, Write as _};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::process::Stdio;

use fairpost::internal::secret_file::OutputPath;
use fairpost::seal::{Addressee, email};
use fairpost::{content_proof, output_guard, trust};
use fairpost_fixtures::mock_cluster::Behaviour::Honest;
use fairpost_fixtures::mock_cluster::MAIL;
use fairpost_proto::armor;

use super::{RECIPIENT, SENDER, Workdir, fairpost_command, start_cluster, watchdog};

const SEAL: &str = "seal --identity sender.id --to recipient.card --cluster cluster.trust";
const VERIFY: &str = "verify --cluster cluster.trust proof --mail sealed.eml";

#[tokio::test(flavor = "multi_thread")]
async fn no_output_replaces_a_key_or_opening() {
    let (dir, _nodes) = start_cluster([Honest; 4]);
    dir.expect(0, &format!("{SEAL} mail.eml --output sealed.eml --opening first.opening"));
    dir.write("carl.id", &dir.read("sender.id"));
    symlink("ca/ca.key", dir.folder.join("link")).unwrap();
    let assert_no_overwrite = |option: String| {
        for name in ["carl.id", "first.opening", "link"] {
            let before = dir.read(name);
            dir.expect_stderr(1, &format!("{option} {name}"), "refusing to overwrite");
            assert_eq!(dir.read(name), before, "{option} {name}");
        }
    };
    for option in ["--output", "--output new --post", "--output new --opening"] {
        assert_no_overwrite(format!("{SEAL} mail.eml {option}"));
    }
    assert_no_overwrite(format!("post {SENDER} --output"));
    assert_no_overwrite(format!("open {RECIPIENT} --output"));
    assert_no_overwrite(format!("open {RECIPIENT} --fraud-proof"));
    assert!(!dir.folder.join("new").exists());
    assert_eq!(dir.json(0, &format!("status -o json {SENDER}"))["verdict"], "undecided");

    dir.expect(0, &format!("open {RECIPIENT}"));
    dir.expect(0, &format!("proof {SENDER} --output proof"));
    assert_no_overwrite(format!("open {RECIPIENT} --output"));
    assert_no_overwrite(format!("proof {SENDER} --output"));
    assert_no_overwrite(format!("proof {SENDER} --pdf --output"));
    assert_no_overwrite(format!("{VERIFY} --output"));
    assert!(trust::save(&dir.folder.join("carl.id"), &dir.world.trust).is_err());
    assert!(dir.world.sender.save(&dir.folder.join("first.opening")).is_err());
}

#[test]
fn keys_are_recognized_however_saved() {
    let dir = Workdir::new();
    let is_protected = |bytes: &[u8]| {
        dir.write("file", bytes);
        output_guard::check(&dir.folder.join("file")).is_err()
    };
    let text = |name| String::from_utf8(dir.read(name)).unwrap();
    let der = |name| armor::labelled(&text(name)).remove(0).1;
    let key = text("ca/ca.key");
    let windows = format!("\u{feff}{}", text("sender.id").replace('\n', "\r\n"));
    for (index, secret) in [
        windows.as_bytes(),
        &windows.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>(),
        format!("{}{key}", text("ca/ca.crt")).as_bytes(),
        format!("Private-Key: (256 bit)\n{}", key.replace("PRIVATE", "EC PRIVATE")).as_bytes(),
        &der("ca/ca.key"),
        include_bytes!("../identity/anna.p12"),
        b"# created: 2026\nAGE-SECRET-KEY-1QQ\n",
        format!("format = 2\nencrypted_share = \"{:064}\"\n", 7).as_bytes(),
    ]
    .into_iter()
    .enumerate()
    {
        assert!(is_protected(secret), "{index}");
    }
    let quoted = format!("From: a@example.org\nSubject: Key\n\n{key}");
    for other in [
        quoted.into_bytes(),
        der("ca/ca.crt"),
        dir.read("recipient.card"),
        b"%PDF-".to_vec(),
        b"share = \"50\"".to_vec(),
        vec![],
    ] {
        assert!(!is_protected(&other), "{other:?}");
    }
}

#[test]
fn two_outputs_cannot_name_one_file() {
    let dir = Workdir::new();
    dir.seal("cmp2");
    symlink("notice", dir.folder.join("link")).unwrap();
    for line in [
        format!("{SEAL} mail.eml --output notice --post notice"),
        format!("{SEAL} mail.eml --output ca/../notice --opening link"),
        format!("{SEAL} mail.eml --opening ca --post ca/recipient@example.org.opening"),
        format!("open {RECIPIENT} --output notice --fraud-proof ./notice"),
        format!("{VERIFY} --output notice --save-sealed link"),
    ] {
        dir.expect_stderr(64, &line, "the same file");
    }
    assert!(!dir.folder.join("notice").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn no_output_replaces_a_sealed_mail_a_posting_or_their_certificates() {
    let (dir, _nodes) = start_cluster([Honest; 4]);
    dir.write("first.eml", &dir.expect(0, &format!("{SEAL} mail.eml")));
    dir.write("first.bare", &dir.expect(0, &format!("{SEAL} mail.eml --bare")));
    let first_text = String::from_utf8(dir.read("first.eml")).unwrap();
    dir.write("saved.eml", format!("\u{feff}{}", first_text.replace("\r\n", "\n")).as_bytes());
    dir.expect(0, &format!("{SEAL} mail.eml --output sealed.eml --post posting"));
    let attach = |name| {
        format!("--b\r\nContent-Type: message/rfc822\r\n\r\n{}\r\n", String::from_utf8_lossy(&dir.read(name)))
    };
    let parts = attach("first.eml") + &attach("sealed.eml");
    dir.write(
        "both.eml",
        format!("Content-Type: multipart/mixed; boundary=b\r\n\r\n{parts}--b--\r\n").as_bytes(),
    );
    dir.expect(0, &format!("post {SENDER} --pdf --output posting.pdf"));
    dir.expect(0, &format!("refuse {RECIPIENT}"));
    dir.expect_stderr(0, &format!("proof {SENDER} --output opening.PDF"), "add --pdf");
    dir.expect(0, &format!("proof {SENDER} --pdf --output opening.PDF"));
    dir.expect(0, &format!("proof {SENDER} --pdf --without-content --posting posting --output both.pdf"));

    for (name, description) in [
        ("first.eml", "the sealed mail to recipient@example.org"),
        ("first.bare", "the sealed mail to recipient@example.org"),
        ("saved.eml", "the sealed mail to recipient@example.org"),
        ("both.eml", "2 sealed mails"),
        ("posting", "a proof of posting"),
        ("posting.pdf", "a certificate that embeds a proof of posting"),
        ("both.pdf", "a certificate that embeds a proof of posting"),
        ("opening.PDF", "a certificate that embeds the opening"),
    ] {
        let before = dir.read(name);
        for option in [
            format!("{SEAL} mail.eml --output"),
            format!("{SEAL} mail.eml --output new --post"),
            format!("post {SENDER} --output"),
            format!("proof {SENDER} --output"),
            format!("proof {SENDER} --pdf --output"),
            format!("open {RECIPIENT} --output"),
        ] {
            let refusal = format!("{name}: refusing to overwrite {description}");
            dir.expect_stderr(1, &format!("{option} {name}"), &refusal);
            assert_eq!(dir.read(name), before, "{option} {name}");
        }
    }
    dir.expect_stderr(
        1,
        "verify --cluster cluster.trust opening.PDF --output first.eml",
        "refusing to overwrite",
    );
    assert!(!dir.folder.join("new").exists());

    fs::rename(dir.folder.join("first.eml"), dir.folder.join("moved.eml")).unwrap();
    dir.expect(0, &format!("{SEAL} mail.eml --output first.eml"));
}

#[test]
fn a_sealed_mail_that_appears_meanwhile_is_kept() {
    let dir = Workdir::new();
    let line = format!("{SEAL} --offline --output sealed.eml");
    let mut slow_seal =
        fairpost_command(&dir.folder, &line).stdin(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let _watchdog = watchdog(&slow_seal);
    // This is more than a pipe holds, so the command has checked its output when the write returns.
    let mut input = slow_seal.stdin.take().unwrap();
    input.write_all(&[MAIL, &b"A line.\r\n".repeat(200_000)].concat()).unwrap();
    dir.seal("cmp2");
    let first = dir.read("sealed.eml");
    drop(input);
    assert_eq!(slow_seal.wait().unwrap().code(), Some(1));
    assert!(dir.read("sealed.eml") == first);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_command_may_overwrite_its_own_output() {
    let (dir, _nodes) = start_cluster([Honest; 4]);
    // The hardest case: the content is itself a key.
    dir.expect_stderr(1, &format!("{SEAL} sender.id"), "--as-is");
    dir.expect_stderr(0, &format!("{SEAL} sender.id --as-is --output sealed.eml"), "private key");
    for _ in 0..2 {
        dir.expect(0, &format!("open {RECIPIENT} --output opened"));
        dir.expect(0, &format!("proof {SENDER} --output proof"));
        dir.expect(0, &format!("proof {SENDER} --pdf --output certificate.pdf"));
        dir.expect(0, &format!("{VERIFY} --output opened"));
    }
    assert_eq!(dir.read("opened"), dir.read("sender.id"));
    dir.expect(0, &format!("open {RECIPIENT} --output /dev/null --fraud-proof /dev/null"));
}

#[test]
fn mistakes_in_sealing_get_specific_messages() {
    let dir = Workdir::new();
    for form in ["", "--bare"] {
        dir.write("sealed", &dir.expect(0, &format!("{SEAL} mail.eml {form}")));
        dir.expect_stderr(0, &format!("{SEAL} sealed"), "already sealed");
    }
    dir.write(
        "empty.eml",
        b"Subject: a\nContent-Type: multipart/mixed; boundary=b\n\n--b\n\
                              Content-Disposition: attachment; filename=notice.pdf\n\n\n--b--\n",
    );
    dir.expect_stderr(0, &format!("{SEAL} empty.eml"), "0 bytes: notice.pdf");
    let line = format!("{SEAL} mail.eml").replace("recipient.card", "ben@example.net");
    dir.expect_stderr(1, &line, "--to-address ben@example.net");
}

#[test]
fn only_false_pdfs_get_a_warning() {
    let dir = Workdir::new();
    let pdf_at_offset = |offset: usize| format!("{}%PDF-1.7", "x".repeat(offset));
    for (field, content, is_warned) in [
        ("application/pdf; name=a", "<html>Not found</html>", true),
        ("application/octet-stream; name=a.PDF", "JVBERi0xLjcK", true),
        ("application/pdf; name=a.pdf", pdf_at_offset(1025).as_str(), true),
        ("application/pdf; name=a.pdf", pdf_at_offset(1024).as_str(), false),
        ("application/pdf; name=a.pdf\nContent-Transfer-Encoding: base64", "JVBERi0xLjcK", false),
        ("application/pdf; name=a.pdf\nContent-Transfer-Encoding: x-uuencode", "begin 644 a.pdf", false),
        ("application/applefile; name=a.pdf", "resources", false),
        ("text/html; name=a.pdf.html", "<html>Notice</html>", false),
    ] {
        let part = format!("--b\nContent-Type: {field}\n\n{content}\n--b--\n");
        let mail = format!("Subject: a\nContent-Type: multipart/mixed; boundary=b\n\n{part}");
        dir.write("attached.eml", mail.as_bytes());
        let output = dir.run(&format!("{SEAL} attached.eml"));
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.success() && stderr.contains("labelled as PDF") == is_warned,
            "{field}: {stderr}"
        );
    }
}

#[test]
fn one_call_makes_email_and_opening() {
    let dir = Workdir::new();
    let letter = Cursor::new("From: sender@example.org\nBcc: lawyer@example.com\n\nJune.\n");
    let to = Addressee::Address(dir.world.recipient.address());
    let mut email =
        email::seal(&dir.world.sender, to, &dir.world.trust, &Default::default(), letter).unwrap();
    let files = email.save_in(&dir.folder).unwrap();
    assert!(email.save_in(&dir.folder).is_err());
    let message = io::read_to_string(email.message).unwrap();
    assert!(message.contains("Message-ID: <") && fs::read_to_string(files.message).unwrap() == message);
    let opening = fs::File::open(files.opening).unwrap();
    assert_eq!(opening.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    let mut content = Vec::new();
    content_proof::check(email.header.terms(), opening, &mut content).unwrap();
    assert_eq!(content, b"From: sender@example.org\n\nJune.\n");
}

#[test]
fn an_opening_that_appears_meanwhile_is_kept() {
    let dir = Workdir::new();
    let output_path = OutputPath::find_new(&dir.folder.join("opening")).unwrap();
    dir.write("opening", b"first");
    assert!(output_path.write(|file| file.write_all(b"second")).is_err());
    assert_eq!(dir.read("opening"), b"first");
}
