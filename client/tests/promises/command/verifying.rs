//! Tests what `fairpost verify` reports about valid and invalid proofs.

use std::fs;
use std::process::{Command, Stdio};

use fairpost_fixtures::mock_cluster::MAIL;
use fairpost_proto::ids::{Protocol, Verdict};
use fairpost_proto::misconduct::{Equivocation, Misconduct};
use fairpost_proto::proof::Claim;
use serde_json::Value;

use super::Workdir;

#[test]
fn verify_exits_with_0_with_the_mail_5_without_and_4_if_invalid() {
    let (dir, other) = (Workdir::new(), Workdir::new());
    for protocol in ["cmp1", "cmp2"] {
        dir.seal(protocol);
        dir.write_proof(Verdict::Released, Claim::Verdict);
        let report = dir.json(0, "verify -o json --cluster cluster.trust proof --mail sealed.eml");
        assert_eq!((&report["version"], &report["valid"]), (&1.into(), &true.into()));
        assert_eq!(
            (&report["finding"]["verdict"], &report["finding"]["content"]),
            (&"released".into(), &"shown".into())
        );
        assert_eq!(report["finding"]["voters"].as_array().unwrap().len(), 3);
        let report = dir.json(5, "verify -o json --cluster cluster.trust proof");
        assert_eq!(report["finding"]["content"], "not shown");

        // Another cluster's trust file.
        dir.write("other.trust", &other.read("cluster.trust"));
        let report = dir.json(4, "verify -o json --cluster other.trust proof --mail sealed.eml");
        assert_eq!((&report["valid"], &report["steps"][0]["result"]), (&false.into(), &"failed".into()));
        assert!(report["finding"].is_null());
        // Another mail.
        dir.seal(protocol);
        let report = dir.json(4, "verify -o json --cluster cluster.trust proof --mail sealed.eml");
        assert_eq!(
            (&report["steps"][4]["result"], &report["steps"][5]["result"]),
            (&"passed".into(), &"failed".into())
        );
        assert_eq!(
            (&report["valid"], &report["finding"]["verdict"], &report["finding"]["content"]),
            (&false.into(), &"released".into(), &"not shown".into())
        );
    }
    let proof = dir.read("proof");
    for offset in (0..proof.len()).step_by(97) {
        let mut changed = proof.clone();
        changed[offset] ^= 0x10;
        dir.write("changed", &changed);
        dir.expect(4, "verify --cluster cluster.trust changed --mail sealed.eml");
    }
    dir.write("changed", &proof[..proof.len() - 1]);
    for name in ["changed", "mail.eml"] {
        let report = dir.json(4, &format!("verify -o json --cluster cluster.trust {name}"));
        assert_eq!((&report["valid"], &report["finding"]), (&false.into(), &Value::Null));
        assert_eq!(report["steps"][0]["result"], "not done");
    }
    dir.expect(1, "verify --cluster cluster.trust missing");
    dir.expect(1, "verify --cluster mail.eml proof");
}

#[test]
fn verify_says_which_file_is_no_proof_and_why() {
    let dir = Workdir::new();
    dir.seal("cmp2");
    dir.write_proof(Verdict::Released, Claim::Verdict);
    dir.write("damaged", &dir.read("proof")[..100]);
    dir.write("empty", b"");
    for (name, reason) in [
        ("empty", "the file is empty: `fairpost proof` wrote nothing"),
        ("sealed.eml", "this is not a proof. The sealed mail goes after --mail"),
        ("cluster.trust", "this is not a proof."),
        ("damaged", "proof: the bytes end at"),
    ] {
        let refused = dir.run(&format!("verify --cluster cluster.trust {name}"));
        let message = String::from_utf8(refused.stderr).unwrap();
        assert_eq!(refused.status.code(), Some(4), "{message}");
        assert!(message.starts_with(&format!("fairpost: {name}: {reason}")), "{message}");
    }
}

#[test]
fn verify_says_which_server_contradicted_itself() {
    let dir = Workdir::new();
    dir.seal("cmp2");
    // Votes for trees of the same size, whose root differs with the verdict.
    let vote = |verdict| {
        let certificate = dir.world.proof(&dir.read_sealed(), verdict, Claim::Verdict).certificate;
        certificate.votes().next().unwrap().clone()
    };
    let first_vote = vote(Verdict::Released);
    let trust = dir.world.trust.clone();
    let (_, member) = trust.view().member_by_key(*first_vote.signer()).unwrap();
    let name = member.name.clone();
    let write = |first, second| {
        let act = Equivocation::Roots(Box::new([first, second]));
        dir.write("act", &Misconduct::new(trust.clone(), act).to_bytes());
    };
    write(first_vote.clone(), vote(Verdict::Withdrawn));
    let report = dir.json(0, "verify -o json --cluster cluster.trust act");
    assert_eq!((&report["valid"], &report["claim"]), (&true.into(), &"misconduct".into()));
    assert!(report["culprit"].as_str().unwrap().starts_with(&format!("{name} (identity")));
    let table = String::from_utf8(dir.expect(0, "verify --cluster cluster.trust act")).unwrap();
    assert!(table.contains(&name) && table.contains("the evidence log of size 1"), "{table}");
    dir.expect(64, "verify --cluster cluster.trust act --mail sealed.eml");
    write(first_vote.clone(), first_vote);
    let report = dir.json(4, "verify -o json --cluster cluster.trust act");
    assert_eq!((&report["valid"], &report["culprit"]), (&false.into(), &Value::Null));
    dir.write("act", &dir.read("act")[..100]);
    let report = dir.json(4, "verify -o json --cluster cluster.trust act");
    assert_eq!((&report["valid"], &report["claim"]), (&false.into(), &"misconduct".into()));
}

#[test]
fn a_token_for_another_verdict_proves_nothing() {
    let dir = Workdir::new();
    dir.seal("cmp1");
    let mail = dir.read_sealed();
    let mut proof = dir.world.proof(&mail, Verdict::Released, Claim::Verdict);
    proof.token = dir.world.token(Verdict::Refused, mail.exchange());
    dir.write("proof", &proof.to_bytes());
    let report = dir.json(4, "verify -o json --cluster cluster.trust proof");
    assert_eq!(
        (&report["steps"][3]["result"], &report["steps"][4]["result"]),
        (&"passed".into(), &"failed".into())
    );
}

#[test]
fn a_proof_without_content_exits_with_5_even_with_the_mail() {
    let dir = Workdir::new();
    dir.seal("cmp2");
    let mut proof = dir.world.proof(&dir.read_sealed(), Verdict::Released, Claim::Verdict);
    proof.disclosure = None;
    dir.write("proof", &proof.to_bytes());
    dir.expect(5, "verify --cluster cluster.trust proof --mail sealed.eml");
}

#[test]
#[ignore = "system: needs script(1)"]
fn output_to_a_named_terminal_has_no_control_characters() {
    let dir = Workdir::new();
    dir.write("mail.eml", b"Subject: x\r\n\r\n\x1b[2Jforged\r\n");
    dir.seal("cmp2");
    dir.write_proof(Verdict::Released, Claim::Verdict);
    for terminal in ["/dev/stdout", "/dev/tty"] {
        let verify = "verify --cluster cluster.trust proof --mail sealed.eml --output";
        let line = format!("'{}' {verify} {terminal}", env!("CARGO_BIN_EXE_fairpost"));
        // `script` gives the command a terminal, and prints what is written to it.
        let output = Command::new("script")
            .args(["--quiet", "--return", "--command", &line, "/dev/null"])
            .current_dir(&dir.folder)
            .env("SHELL", "/bin/sh")
            .stdin(Stdio::null())
            .output()
            .unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        assert_eq!(output.status.code(), Some(0), "{text:?}");
        assert!(text.contains("\u{FFFD}[2Jforged") && !text.contains('\x1b'), "{text:?}");
    }
}

#[test]
fn verify_writes_only_the_mail_that_was_proved() {
    let dir = Workdir::new();
    let verify = "verify --cluster cluster.trust --output shown.eml proof";
    let assert_no_mail_written = |code| {
        dir.expect(code, &format!("{verify} --mail sealed.eml"));
        assert!(!dir.folder.join("shown.eml").exists());
    };
    for protocol in ["cmp1", "cmp2"] {
        dir.seal(protocol);
        dir.write_proof(Verdict::Released, Claim::Verdict);
        dir.expect(0, &format!("{verify} --mail sealed.eml"));
        assert_eq!(dir.read("shown.eml"), MAIL);
        fs::remove_file(dir.folder.join("shown.eml")).unwrap();
    }
    dir.expect(64, verify);
    let mut proof = dir.world.proof(&dir.read_sealed(), Verdict::Released, Claim::Verdict);
    proof.disclosure = None;
    dir.write("proof", &proof.to_bytes());
    assert_no_mail_written(5);
    dir.write_proof(Verdict::Refused, Claim::Verdict);
    assert_no_mail_written(5);
    dir.write("sealed.eml", &dir.world.garbage(Protocol::Cmp2));
    dir.write_proof(Verdict::Released, Claim::Verdict);
    assert_no_mail_written(4);
    dir.write_proof(Verdict::Released, Claim::Fraud);
    assert_no_mail_written(6);
}

#[test]
fn a_proof_of_an_unreleased_mail_needs_no_content() {
    let dir = Workdir::new();
    for verdict in [Verdict::Withdrawn, Verdict::Refused] {
        dir.seal("cmp2");
        dir.write_proof(verdict, Claim::Verdict);
        for mail in ["", " --mail sealed.eml"] {
            let report = dir.json(0, &format!("verify -o json --cluster cluster.trust proof{mail}"));
            assert_eq!(report["finding"]["verdict"], verdict.to_string().to_lowercase());
            assert_eq!(report["finding"]["content"], "none");
        }
        dir.seal("cmp2");
        dir.expect(4, "verify --cluster cluster.trust proof --mail sealed.eml");
    }
}

#[test]
fn the_senders_own_claims_are_not_shown_as_proved() {
    let dir = Workdir::new();
    dir.seal("cmp2");
    for (verdict, code, proves_arrival) in [
        (Verdict::Released, 5, true),
        (Verdict::Refused, 0, true),
        (Verdict::Withdrawn, 0, false),
        (Verdict::Expired, 0, false),
    ] {
        dir.write_proof(verdict, Claim::Verdict);
        let table = String::from_utf8(dir.expect(code, "verify --cluster cluster.trust proof")).unwrap();
        let sealed = table.lines().find(|line| line.starts_with("Sealed ")).unwrap();
        assert!(sealed.ends_with(", says the sender"), "{table}");
        assert_eq!(table.contains("\nNot proved  that the mail was sent"), !proves_arrival, "{table}");
    }
}

#[test]
fn a_fraud_proof_verifies_only_with_the_mail() {
    let dir = Workdir::new();
    for protocol in [Protocol::Cmp1, Protocol::Cmp2] {
        dir.write("sealed.eml", &dir.world.garbage(protocol));
        dir.write_proof(Verdict::Released, Claim::Fraud);
        let report = dir.json(6, "verify -o json --cluster cluster.trust proof --mail sealed.eml");
        assert_eq!((&report["claim"], &report["finding"]["content"]), (&"fraud".into(), &"fraud".into()));
        let table =
            String::from_utf8(dir.expect(6, "verify --cluster cluster.trust proof --mail sealed.eml"))
                .unwrap();
        assert!(table.contains("Fraud by  sender@example.org"), "{table}");
        assert!(!table.contains("the sender can prove it"), "{table}");
        dir.expect(4, "verify --cluster cluster.trust proof");
        // A mail that decrypts to garbage gives no valid proof of delivery.
        dir.write_proof(Verdict::Released, Claim::Verdict);
        dir.expect(4, "verify --cluster cluster.trust proof --mail sealed.eml");
    }
    dir.seal("cmp2");
    dir.write_proof(Verdict::Released, Claim::Fraud);
    dir.expect(4, "verify --cluster cluster.trust proof --mail sealed.eml");
    // Without the lock the content can't be checked, so a claim of fraud is unproved even if it is true.
    for sealed in [dir.read("sealed.eml"), dir.world.garbage(Protocol::Cmp2)] {
        dir.write("sealed.eml", &sealed);
        let mut claim = dir.world.proof(&dir.read_sealed(), Verdict::Released, Claim::Fraud);
        claim.disclosure = None;
        dir.write("proof", &claim.to_bytes());
        let report = dir.json(4, "verify -o json --cluster cluster.trust proof --mail sealed.eml");
        assert_eq!((&report["valid"], &report["steps"][5]["result"]), (&false.into(), &"failed".into()));
    }
}
