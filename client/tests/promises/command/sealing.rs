//! Tests `fairpost seal`, and which files and pipes the commands read and write.

use std::process::{Command, Stdio};

use fairpost::SealedMail;
use fairpost_fixtures::mock_cluster::Behaviour::Honest;
use fairpost_fixtures::mock_cluster::MAIL;
use serde_json::Value;

use super::{RECIPIENT, Workdir, start_cluster, watchdog};

#[test]
fn a_mail_is_sealed_from_standard_input_and_shown_before_anything_is_signed() {
    let dir = Workdir::new();
    let line = "seal --identity sender.id --to recipient.card --cluster cluster.trust";
    let sealed = dir.run_with_stdin(line, MAIL);
    assert_eq!(sealed.status.code(), Some(0));
    assert!(sealed.stdout.starts_with(b"From: <sender@example.org>\r\n"));
    let output =
        dir.run_with_stdin("show -o json --cluster cluster.trust --identity recipient.id", &sealed.stdout);
    assert_eq!(output.status.code(), Some(0));
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(report["version"], 1);
    assert_eq!(
        (&report["from"], &report["to"]),
        (&"sender@example.org".into(), &"recipient@example.org".into())
    );
    assert_eq!((&report["sender_vouched_for"], &report["opens_for_you"]), (&true.into(), &true.into()));
    let unchecked = dir.run_with_stdin("show -o json", &sealed.stdout);
    assert!(serde_json::from_slice::<Value>(&unchecked.stdout).unwrap()["sender_vouched_for"].is_null());

    let bare = dir.run_with_stdin(&format!("{line} --bare"), MAIL);
    assert!(bare.stdout.starts_with(b"FPSEAL1\n"));
    assert_eq!(dir.run_with_stdin("show", &bare.stdout).status.code(), Some(0));
    let mut changed = bare.stdout;
    *changed.last_mut().unwrap() ^= 1;
    let refused = dir.run_with_stdin("show", &changed);
    assert_eq!((refused.status.code(), refused.stdout.as_slice()), (Some(4), &b""[..]));
    assert_eq!(dir.run_with_stdin("show", b"Subject: plain\r\n\r\nmail").status.code(), Some(1));
}

#[test]
fn a_file_with_two_cards_or_trust_files_is_rejected() {
    let (dir, other) = (Workdir::new(), Workdir::new());
    for name in ["recipient.card", "cluster.trust"] {
        let original = dir.read(name);
        dir.write(name, &[original.as_slice(), &other.read(name)].concat());
        let line = "seal --identity sender.id --to recipient.card --cluster cluster.trust mail.eml";
        let refused = dir.run(line);
        let message = String::from_utf8(refused.stderr).unwrap();
        assert_eq!((refused.status.code(), refused.stdout.as_slice()), (Some(1), &b""[..]), "{name}");
        assert!(message.contains("found 2"), "{message}");
        dir.write(name, &original);
        dir.expect(0, line);
    }
}

#[test]
fn a_card_that_a_saved_mail_repeats_is_accepted() {
    let dir = Workdir::new();
    let card = String::from_utf8(dir.read("recipient.card")).unwrap();
    // In quoted-printable, and unencoded.
    for card in [card.replace('=', "=3D"), card] {
        for copy in [card.clone(), card.replace('\n', "<br>\n"), card.replace('\n', "\n> ")] {
            for mail in [format!("{card}{copy}"), format!("{copy}{card}")] {
                dir.write("saved.eml", mail.as_bytes());
                dir.expect(0, "seal --identity sender.id --to saved.eml --cluster cluster.trust mail.eml");
            }
        }
    }
}

#[test]
fn a_trust_file_is_read_from_a_saved_mail_in_any_character_set() {
    let dir = Workdir::new();
    dir.write("saved.eml", &[&b"Gr\xfc\xdfe\r\n"[..], &dir.read("cluster.trust")].concat());
    dir.expect(0, "seal --identity sender.id --to recipient.card --cluster saved.eml mail.eml");
}

#[test]
fn a_sender_with_the_longest_domain_can_seal() {
    let dir = Workdir::new();
    let domain = [63, 63, 63, 60].map(|length| "x".repeat(length)).join(".");
    dir.expect(0, &format!("identity new a@{domain} --out long.id --ca ca"));
    dir.expect(0, "seal --identity long.id --to recipient.card --cluster cluster.trust mail.eml");
}

#[test]
fn a_dash_is_standard_input_or_output_and_never_the_name_of_a_file() {
    let dir = Workdir::new();
    let seal = "seal --identity sender.id --cluster cluster.trust";
    let sealed = dir.run_with_stdin(&format!("{seal} --to recipient.card --output -"), MAIL).stdout;
    SealedMail::read(sealed.as_slice()).unwrap();
    let sealed = dir.run_with_stdin(&format!("{seal} --to - mail.eml"), &dir.read("recipient.card")).stdout;
    SealedMail::read(sealed.as_slice()).unwrap();
    for line in [
        format!("{seal} --to -").as_str(),
        "seal --identity - --cluster cluster.trust --to recipient.card mail.eml",
        "verify --cluster cluster.trust --mail -",
        "verify --cluster cluster.trust proof --mail sealed.eml --output -",
        "show --cluster - sealed.eml",
        "identity new carol@example.org --out -",
        "identity card -",
    ] {
        dir.expect(64, line);
    }
    assert!(!dir.folder.join("-").exists());
}

#[test]
fn output_to_dev_stdout_keeps_its_order_with_other_writers() {
    let dir = Workdir::new();
    let mut shell = Command::new("/bin/sh")
        .args(["-c", "{ echo begin; \"$0\" \"$@\"; echo end; } > all", env!("CARGO_BIN_EXE_fairpost")])
        .args("seal --identity sender.id --to recipient.card --cluster cluster.trust".split_whitespace())
        .args(["--output", "/dev/stdout", "mail.eml"])
        .current_dir(&dir.folder)
        .env_clear()
        .env("HOME", &dir.folder)
        .envs(crate::inherited_environment::variables())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let _watchdog = watchdog(&shell);
    assert!(shell.wait().unwrap().success());
    let all = dir.read("all");
    let sealed = all.strip_prefix(b"begin\n").unwrap().strip_suffix(b"end\n").unwrap();
    let exchange = SealedMail::read(sealed).unwrap().exchange();
    assert!(dir.read(&format!(".local/state/fairpost/sent/{exchange}.opening")).ends_with(MAIL));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_sender_is_told_what_to_keep() {
    let (dir, _nodes) = start_cluster([Honest; 4]);
    let stderr = |line: &str| String::from_utf8(dir.run(line).stderr).unwrap();
    let help = String::from_utf8(dir.expect(0, "seal -h")).unwrap();
    assert!(help.contains("Keep a copy of the sealed mail"), "{help}");
    let message = stderr(
        "seal --identity sender.id --to recipient.card --cluster cluster.trust --opening opening --post posting \
         --output sealed.eml mail.eml",
    );
    for advice in ["Keep a copy of the sealed mail", "Keep the opening", "Keep this proof of posting"] {
        assert!(message.contains(advice), "{message}");
    }

    dir.expect(0, &format!("open {RECIPIENT}"));
    let id = dir.read_sealed().exchange().to_string();
    let proof = format!("proof --identity sender.id --cluster cluster.trust {id}");
    let message = stderr(&proof);
    assert!(message.contains("An exchange ID is not enough"), "{message}");
    dir.write(&id, &dir.read("sealed.eml"));
    let message = stderr(&proof);
    assert!(message.contains("Keep it with the sealed mail"), "{message}");
}
