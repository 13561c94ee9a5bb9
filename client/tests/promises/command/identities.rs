//! Tests the commands that manage identities, their X.509 certificates and their files.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use fairpost_fixtures::mock_cluster::Behaviour::Honest;
use fairpost_fixtures::mock_cluster::MAIL;
use fairpost_proto::delivery_terms::Address;

use super::{Workdir, start_cluster};

#[test]
fn an_identity_is_certified_and_has_a_card() {
    let dir = Workdir::new();
    let request = String::from_utf8(dir.expect(0, "identity new carol@example.org --out carol.id")).unwrap();
    assert_eq!(fs::metadata(dir.folder.join("carol.id")).unwrap().permissions().mode() & 0o7777, 0o600);
    dir.expect(1, "identity new carol@example.org --out carol.id");
    dir.expect(1, "identity card carol.id");
    let carol = Address::parse("carol@example.org").unwrap();
    let certificate = fairpost::ca::Ca::new(&dir.folder.join("ca"))
        .issue_for_request(&carol, &request, 30, fairpost::now())
        .unwrap();
    dir.write("carol.crt", certificate.as_bytes());
    dir.expect(1, "identity install sender.id carol.crt");
    dir.expect(0, "identity install carol.id carol.crt");
    let card = String::from_utf8(dir.expect(0, "identity card carol.id")).unwrap();
    assert!(card.starts_with("-----BEGIN FAIRPOST CARD-----"), "{card}");
    let renewal_request = String::from_utf8(dir.expect(0, "identity request carol.id")).unwrap();
    let certificate = fairpost::ca::Ca::new(&dir.folder.join("ca"))
        .issue_for_request(&carol, &renewal_request, 60, fairpost::now())
        .unwrap();
    dir.write("next.crt", certificate.as_bytes());
    dir.expect(0, "identity install carol.id next.crt");

    assert_eq!(dir.expect(0, "identity new dave@example.org --out dave.id --ca ca"), b"");
    dir.expect(0, "identity card dave.id");
    fs::set_permissions(dir.folder.join("dave.id"), fs::Permissions::from_mode(0o640)).unwrap();
    dir.expect(1, "identity card dave.id");
}

#[test]
fn a_full_disk_leaves_no_broken_identity() {
    let dir = Workdir::new();
    let file_count = || fs::read_dir(&dir.folder).unwrap().count();
    let (before, line) = (file_count(), "identity new carol@example.org --out carol.id");
    let mut disk_full = Command::new("/bin/sh");
    disk_full.args(["-c", "trap '' XFSZ; exec prlimit --fsize=0 \"$0\" \"$@\""]);
    disk_full.arg(env!("CARGO_BIN_EXE_fairpost"));
    let mut stdout_full = Command::new(env!("CARGO_BIN_EXE_fairpost"));
    stdout_full.stdout(fs::File::options().write(true).open("/dev/full").unwrap());
    for mut command in [disk_full, stdout_full] {
        let status = command.args(line.split_whitespace()).current_dir(&dir.folder).status().unwrap();
        assert_eq!((status.code(), file_count()), (Some(1), before), "{command:?}");
    }
    dir.expect(0, line);
}

#[test]
fn a_killed_command_leaves_no_partial_secret_file() {
    let dir = Workdir::new();
    let request = String::from_utf8(dir.expect(0, "identity new carol@example.org --out carol.id")).unwrap();
    let carol = Address::parse("carol@example.org").unwrap();
    let certificate = fairpost::ca::Ca::new(&dir.folder.join("ca"))
        .issue_for_request(&carol, &request, 30, fairpost::now())
        .unwrap();
    dir.write("carol.crt", certificate.as_bytes());
    let file_count = || fs::read_dir(&dir.folder).unwrap().count();
    // A new file, and one that is replaced.
    for line in ["identity new dave@example.org --out dave.id", "identity install carol.id carol.crt"] {
        let before = file_count();
        // SIGXFSZ kills the command at the first byte that it writes to a file.
        let status = Command::new("prlimit")
            .args(["--core=0", "--fsize=0", env!("CARGO_BIN_EXE_fairpost")])
            .args(line.split_whitespace())
            .current_dir(&dir.folder)
            .status()
            .unwrap();
        assert_eq!((status.code(), file_count()), (None, before), "{line}");
        dir.expect(0, line);
    }
}

#[test]
#[ignore = "system: needs user namespaces"]
fn a_file_is_written_also_without_proc() {
    let dir = Workdir::new();
    let status = Command::new("unshare")
        .args(["--map-root-user", "--mount", "/bin/sh", "-c"])
        .args(["mount -t tmpfs none /proc && exec \"$0\" \"$@\"", env!("CARGO_BIN_EXE_fairpost")])
        .args("identity new carol@example.org --out carol.id --ca ca".split_whitespace())
        .current_dir(&dir.folder)
        .status()
        .unwrap();
    assert!(status.success());
    dir.expect(0, "identity card carol.id");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expired_certificate_is_reported_and_replaced() {
    let (dir, _nodes) = start_cluster([Honest; 4]);
    dir.seal("cmp2");
    dir.write_expired_identity("ended.id");
    let open = "open --identity ended.id --cluster cluster.trust sealed.eml";
    dir.expect_stderr(1, open, "the certificate of recipient@example.org expired at");
    let request = String::from_utf8(dir.expect(0, "identity request ended.id")).unwrap();
    let recipient = Address::parse("recipient@example.org").unwrap();
    let certificate = fairpost::ca::Ca::new(&dir.folder.join("ca"))
        .issue_for_request(&recipient, &request, 30, fairpost::now())
        .unwrap();
    dir.write("next.crt", certificate.as_bytes());
    dir.expect(0, "identity install ended.id next.crt");
    assert_eq!(dir.expect(0, open), MAIL);
}
