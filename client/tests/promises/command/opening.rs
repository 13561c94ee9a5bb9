//! Tests `fairpost open`, `refuse` and `withdraw`, and where the decrypted mail is written.

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::process::{Command, Stdio};

use fairpost_fixtures::mock_cluster::Behaviour::{Dead, Honest};
use fairpost_fixtures::mock_cluster::MAIL;
use fairpost_proto::ids::{Protocol, Verdict};
use fairpost_proto::proof::Claim;

use super::{RECIPIENT, SENDER, Workdir, start_cluster, watchdog};

#[tokio::test(flavor = "multi_thread")]
async fn a_mail_opens_unchanged_and_is_proven() {
    for protocol in ["cmp1", "cmp2"] {
        let (dir, _nodes) = start_cluster([Honest, Honest, Honest, Dead]);
        dir.seal(protocol);
        assert_eq!(dir.json(0, &format!("status -o json {SENDER}"))["verdict"], "undecided");
        dir.expect(1, &format!("proof {SENDER}"));
        assert_eq!(dir.expect(0, &format!("open {RECIPIENT}")), MAIL);
        assert_eq!(
            dir.expect(0, &format!("open --output mail.out {RECIPIENT}")),
            b"",
            "again, and into a file"
        );
        assert_eq!(dir.read("mail.out"), MAIL);
        assert_eq!(dir.json(0, &format!("status -o json {SENDER}"))["verdict"], "released");
        dir.write("proof", &dir.expect(0, &format!("proof {SENDER}")));
        dir.expect(0, "verify --cluster cluster.trust proof --mail sealed.eml");
        dir.expect(5, "verify --cluster cluster.trust proof");
        assert!(
            String::from_utf8(dir.run(&format!("withdraw {SENDER}")).stderr).unwrap().contains("Released")
        );
        dir.expect(1, &format!("withdraw {SENDER}"));
        let prove_acceptance = format!("proof --without-content --output accepted {SENDER}");
        if protocol == "cmp1" {
            dir.expect(64, &prove_acceptance);
            assert!(!dir.folder.join("accepted").exists(), "a CMP1 proof would disclose the content");
        } else {
            dir.expect(0, &prove_acceptance);
            dir.expect(5, "verify --cluster cluster.trust accepted --mail sealed.eml");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unwritable_output_fails_before_signing_and_allows_a_retry() {
    let (dir, _nodes) = start_cluster([Honest; 4]);
    dir.seal("cmp2");
    dir.expect(1, &format!("open --output missing/mail.out {RECIPIENT}"));
    dir.expect(1, &format!("open --output missing/ {RECIPIENT}"));
    assert_eq!(dir.world.requests(), []);
    // This output opens, but every write to it fails.
    symlink("/dev/full", dir.folder.join("full")).unwrap();
    let expected = "your receipt is recorded, but the decrypted mail could not be written";
    dir.expect_stderr(1, &format!("open --output full {RECIPIENT}"), expected);
    assert_eq!(dir.expect(0, &format!("open {RECIPIENT}")), MAIL);
}

/// Opens a mail into an existing file with `mode`, which must fail. Returns standard error and the number of requests
/// that the servers received.
fn open_into_file_with_mode(mode: u32) -> (String, usize) {
    let (dir, _nodes) = start_cluster([Honest; 4]);
    dir.seal("cmp2");
    dir.write("mail.out", b"keep this");
    let set_mode = |mode| fs::set_permissions(dir.folder.join("mail.out"), fs::Permissions::from_mode(mode));
    set_mode(mode).unwrap();
    // Drop the capabilities with which root ignores file modes.
    let opened = Command::new("unshare")
        .args(["--map-root-user", "setpriv", "--bounding-set", "-dac_override,-dac_read_search"])
        .arg(env!("CARGO_BIN_EXE_fairpost"))
        .args(format!("open --output mail.out {RECIPIENT}").split_whitespace())
        .current_dir(&dir.folder)
        .output()
        .unwrap();
    let message = String::from_utf8(opened.stderr).unwrap();
    assert_eq!(opened.status.code(), Some(1), "{message}");
    assert!(message.contains("mail.out: Permission denied"), "{message}");
    set_mode(0o600).unwrap();
    assert_eq!(dir.read("mail.out"), b"keep this");
    (message, dir.world.requests().len())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: needs user namespaces"]
async fn a_write_protected_file_is_refused_before_signing() {
    let (message, requests) = open_into_file_with_mode(0o444);
    assert!(requests == 0 && message.contains("the right to write"), "{requests} requests: {message}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: needs user namespaces"]
async fn an_unreadable_output_is_refused_with_the_reason() {
    for (message, _) in [0o200, 0o000].map(open_into_file_with_mode) {
        assert!(message.contains("read before it is overwritten"), "{message}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: needs user namespaces"]
async fn a_file_that_is_a_mount_point_is_refused_before_anything_is_signed() {
    let (dir, _nodes) = start_cluster([Honest; 4]);
    dir.seal("cmp2");
    dir.write("mail.out", b"");
    let opened = Command::new("unshare")
        .args(["--map-root-user", "--mount", "/bin/sh", "-c"])
        .args(["mount --bind mail.out mail.out && exec \"$0\" \"$@\"", env!("CARGO_BIN_EXE_fairpost")])
        .args(format!("open --output mail.out {RECIPIENT}").split_whitespace())
        .current_dir(&dir.folder)
        .output()
        .unwrap();
    let message = String::from_utf8(opened.stderr).unwrap();
    assert_eq!(opened.status.code(), Some(1), "{message}");
    assert!(message.contains("mail.out is a mount point"), "{message}");
    assert_eq!(dir.world.requests(), []);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_output_overwrites_its_input() {
    let (dir, _nodes) = start_cluster([Honest; 4]);
    dir.seal("cmp2");
    dir.write_proof(Verdict::Released, Claim::Verdict);
    symlink("sealed.eml", dir.folder.join("link")).unwrap();
    let seal = "seal --identity sender.id --to recipient.card --cluster cluster.trust mail.eml";
    let (open, prove) = (format!("open {RECIPIENT}"), format!("proof {SENDER}"));
    let verify = "verify --cluster cluster.trust --mail sealed.eml proof";
    for (line, files) in [
        (seal, "sender.id recipient.card cluster.trust mail.eml"),
        (open.as_str(), "recipient.id cluster.trust sealed.eml link"),
        (prove.as_str(), "sender.id cluster.trust sealed.eml link"),
        (verify, "cluster.trust sealed.eml link proof"),
    ] {
        for file in files.split(' ') {
            let before = dir.read(file);
            dir.expect(64, &format!("{line} --output {file}"));
            assert!(dir.read(file) == before, "{line} --output {file}");
        }
    }
    dir.expect(64, &format!("{open} --fraud-proof sealed.eml"));
    let before = dir.read("sealed.eml");
    for streams in ["--output sealed.eml < sealed.eml", "sealed.eml >> sealed.eml"] {
        let line = format!("exec \"$0\" open --identity recipient.id --cluster cluster.trust {streams}");
        let mut command = Command::new("/bin/sh");
        command
            .args(["-c", &line, env!("CARGO_BIN_EXE_fairpost")])
            .current_dir(&dir.folder)
            .env_clear()
            .envs(crate::inherited_environment::variables());
        assert_eq!(command.status().unwrap().code(), Some(64), "{streams}");
        assert!(dir.read("sealed.eml") == before, "{streams}");
    }
    assert_eq!(dir.world.requests(), [], "nothing was signed");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_after_the_receipt_is_no_fault_of_the_mail() {
    let dir = Workdir::new();
    dir.seal("cmp2");
    let mut child = Command::new("/bin/sh")
        .args(["-c", "trap '' XFSZ; exec \"$0\" \"$@\"", env!("CARGO_BIN_EXE_fairpost"), "open"])
        .args("--identity recipient.id --cluster cluster.trust sealed.eml".split_whitespace())
        .current_dir(&dir.folder)
        .env_clear()
        .envs(crate::inherited_environment::variables())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let _watchdog = watchdog(&child);
    let mut stderr_pipe = BufReader::new(child.stderr.take().unwrap());
    let mut stderr = String::new();
    stderr_pipe.read_line(&mut stderr).unwrap();
    assert!(stderr.starts_with("Accepting the mail"), "{stderr}");
    // The command has read the sealed mail, and waits for the cluster. From now on its writes to files fail.
    let id = child.id().to_string();
    assert!(Command::new("prlimit").args(["--fsize=0", "--pid", &id]).status().unwrap().success());
    let _nodes = dir.world.serve([Honest; 4]);
    stderr_pipe.read_to_string(&mut stderr).unwrap();
    let opened = child.wait_with_output().unwrap();
    assert_eq!((opened.status.code(), opened.stdout.as_slice()), (Some(1), &b""[..]), "{stderr}");
    assert!(stderr.contains("the receipt is recorded") && stderr.contains("open it again"), "{stderr}");
    assert_eq!(dir.expect(0, &format!("open {RECIPIENT}")), MAIL);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_or_withdrawn_mail_does_not_open() {
    for (line, verdict) in
        [(format!("refuse {RECIPIENT}"), "refused"), (format!("withdraw {SENDER}"), "withdrawn")]
    {
        let (dir, _nodes) = start_cluster([Honest; 4]);
        dir.seal("cmp2");
        dir.expect(0, &line);
        let opened = dir.run(&format!("open {RECIPIENT}"));
        assert_eq!((opened.status.code(), opened.stdout.as_slice()), (Some(1), &b""[..]));
        assert!(String::from_utf8_lossy(&opened.stderr).to_lowercase().contains(verdict));
        dir.write("proof", &dir.expect(0, &format!("proof {SENDER}")));
        dir.expect(0, "verify --cluster cluster.trust proof");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn garbage_never_reaches_standard_output_and_leaves_a_fraud_proof() {
    let (dir, _nodes) = start_cluster([Honest; 4]);
    dir.write("sealed.eml", &dir.world.garbage(Protocol::Cmp2));
    assert_eq!(dir.expect(6, &format!("open {RECIPIENT}")), b"");
    assert_eq!(dir.expect(6, &format!("open --output mail.out --fraud-proof it.fraud {RECIPIENT}")), b"");
    assert!(!dir.folder.join("mail.out").exists());
    let id = dir.read_sealed().exchange().to_string();
    for proof in [format!("sealed.eml.{}.fraud", &id[..16]).as_str(), "it.fraud"] {
        dir.expect(6, &format!("verify --cluster cluster.trust {proof} --mail sealed.eml"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_fraud_proof_overwrites_another() {
    let (dir, _nodes) = start_cluster([Honest; 4]);
    for count in 1..=2 {
        let garbage = dir.world.garbage(Protocol::Cmp2);
        let opened = dir.run_with_stdin("open --identity recipient.id --cluster cluster.trust", &garbage);
        assert_eq!(opened.status.code(), Some(6), "{opened:?}");
        let names = fs::read_dir(&dir.folder).unwrap().map(|file| file.unwrap().path());
        assert_eq!(names.filter(|name| name.extension() == Some("fraud".as_ref())).count(), count);
    }
}
