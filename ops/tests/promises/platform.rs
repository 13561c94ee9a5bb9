//! Tests that `fairpostctl` copes with the environment variables, volumes and files that container platforms and
//! editors produce.

#![allow(clippy::unwrap_used, reason = "a test's helpers fail by panicking, as the test does")]

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::Path;
use std::process::Command;

/// Runs `fairpostctl` in this directory. Returns its standard output, or its standard error if it fails.
fn fairpostctl(directory: &Path, line: &str, variables: &[(&str, &str)]) -> Result<String, String> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_fairpostctl"));
    let output = command
        .args(line.split(' '))
        .current_dir(directory)
        .envs(variables.iter().copied())
        .output()
        .unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
}

#[test]
fn node_init_takes_a_volume_and_both_families() {
    let volume = tempfile::tempdir().unwrap();
    fs::create_dir(volume.path().join("lost+found")).unwrap();
    let init = || fairpostctl(volume.path(), "node init --dir . --name n6 --address [::1]:26206", &[]);
    init().unwrap();
    let config = fs::read_to_string(volume.path().join("fairpostd.toml")).unwrap();
    assert!(config.contains("\nlisten = \"[::]:26206\""), "{config}");
    assert!(init().unwrap_err().contains("is not empty"));
}

#[test]
fn service_links_are_ignored_and_typos_are_not() {
    let directory = tempfile::tempdir().unwrap();
    fairpostctl(directory.path(), "init --dir c", &[]).unwrap();
    let validate = |variables: &[_]| {
        fairpostctl(directory.path(), "config validate --config c/n1/fairpostd.toml", variables)
    };
    let links = [
        ("FAIRPOSTD_PORT", "tcp://127.0.0.1:26004"),
        ("FAIRPOSTD_SERVICE_HOST", "127.0.0.1"),
        ("FAIRPOSTD_N1_PORT_7401_TCP_ADDR", "127.0.0.1"),
    ];
    validate(&links).unwrap();
    assert!(validate(&[("FAIRPOSTD_LISTN", "x")]).unwrap_err().contains("listn"));
}

#[test]
fn only_the_named_group_may_share_secrets() {
    let directory = tempfile::tempdir().unwrap();
    fairpostctl(directory.path(), "init --dir c", &[]).unwrap();
    let group = fs::metadata(directory.path().join("c/n1/tls.pem")).unwrap().gid();
    let validate = |mode, group: Option<u32>| {
        for file in ["c/n1/identity.key", "c/n1/tls.pem"] {
            fs::set_permissions(directory.path().join(file), Permissions::from_mode(mode)).unwrap();
        }
        let group = group.map(|group| group.to_string()).unwrap_or_default();
        fairpostctl(
            directory.path(),
            "config validate --config c/n1/fairpostd.toml",
            &[("FAIRPOST_SECRETS_GROUP", &group)],
        )
    };
    for mode in [0o440, 0o660] {
        validate(mode, Some(group)).unwrap();
    }
    for (mode, group) in [(0o440, None), (0o440, Some(group + 1)), (0o644, Some(group))] {
        assert!(validate(mode, group).unwrap_err().contains("FAIRPOST_SECRETS_GROUP"));
    }
}

#[test]
fn keys_are_read_however_they_were_saved() {
    let directory = tempfile::tempdir().unwrap();
    fairpostctl(directory.path(), "init --dir c", &[]).unwrap();
    let files = ["operator/operator.key", "n1/identity.key", "n1/tls.pem", "cluster.proposal"];
    let files = files.map(|file| directory.path().join("c").join(file));
    let texts = files.each_ref().map(|file| format!("\u{FEFF}{}", fs::read_to_string(file).unwrap()));
    let encodings: [fn(&str) -> Vec<u8>; 4] = [
        |text| text.into(),
        |text| text.replace('\n', "\r\n").into(),
        |text| text.replace('\n', "\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect(),
        |text| text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
    ];
    for encode in encodings {
        for (file, text) in files.iter().zip(&texts) {
            fs::write(file, encode(text)).unwrap();
        }
        fairpostctl(directory.path(), "config validate --config c/n1/fairpostd.toml", &[]).unwrap();
        let approve = "proposal approve --operator c/operator/operator.key c/cluster.proposal";
        fairpostctl(directory.path(), approve, &[]).unwrap();
    }
}
