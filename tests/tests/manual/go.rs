//! Tests that the Go example signs requests that servers accept.

use std::fs;
use std::process::Command;

use fairpost_proto::ids::{Protocol, Span};
use fairpost_proto::request::{self, Method};
use fairpost_tests::{Cluster, Parties, Settings};

use crate::root;

/// Compiles the example beside `go/main.go`, which prints what it signs.
fn build_signer(directory: &std::path::Path) -> std::path::PathBuf {
    fs::copy(root().join("client/go/sign_request.go"), directory.join("request.go")).unwrap();
    for name in ["go.mod", "main.go"] {
        fs::copy(root().join("tests/tests/manual/go").join(name), directory.join(name)).unwrap();
    }
    let mut go = Command::new("go");
    go.args(["build", "-mod=mod", "-o", "sign"]).current_dir(directory);
    go.env("GOPROXY", "off").env("GOCACHE", directory.join("cache")).env("GOPATH", directory.join("path"));
    let output = go.output().expect("go is missing: `tools/setup test` installs it");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    directory.join("sign")
}

#[test]
fn servers_accept_the_go_examples_requests() {
    let cluster = Cluster::create(Settings::default()).unwrap();
    let parties = Parties::new(&cluster).unwrap();
    let mail = parties.seal(&cluster, Protocol::Cmp2, Span::from_seconds(3600)).unwrap();
    let directory = tempfile::tempdir().unwrap();
    let identity = directory.path().join("sender.id");
    parties.sender.create(&identity).unwrap();

    let output = Command::new(build_signer(directory.path()))
        .arg(&identity)
        .args(["status", &cluster.trust.cluster().to_string(), &mail.exchange().to_string()])
        .arg(hex::encode(mail.nro().bytes()))
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let bytes = hex::decode(String::from_utf8(output.stdout).unwrap().trim()).unwrap();
    request::check(cluster.trust.view(), Method::Status, &bytes, mail.nro(), None, fairpost::now()).unwrap();
}
