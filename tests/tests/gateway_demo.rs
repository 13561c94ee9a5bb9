//! Tests the gateway's program with a real cluster. The suite `gateway` adds Postfix, and so needs root.
//!
//! This is no part of `e2e`, so that those tests run without compiling the gateway.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;

use fairpost_tests::run;

#[tokio::test]
async fn a_submitted_mail_gets_a_valid_certificate() {
    // In a private directory, the demo does without Postfix even as root.
    let parent = tempfile::Builder::new().permissions(Permissions::from_mode(0o700)).tempdir().unwrap();
    let directory = parent.path().join("demo").display().to_string();
    let demo = run("fairpost-gateway", ["demo", "--story", "--dir", &directory], b"").await.unwrap();
    assert_eq!(demo.code, Some(0), "{demo:?}");

    let [trust, seal_ca, certificate] = ["cluster/cluster.trust", "gateway/seal-ca.crt", "certificate.pdf"]
        .map(|file| format!("{directory}/{file}"));
    let arguments = ["verify", "--cluster", &trust, "--seal-ca", &seal_ca, &certificate];
    let verification = run("fairpost", arguments, b"").await.unwrap();
    assert_eq!(verification.code, Some(0), "{verification:?}");
    let report = String::from_utf8_lossy(&verification.out);
    for expected in ["released:", "anna@example.org", "ben@example.net"] {
        assert!(report.contains(expected), "{report}");
    }
}
