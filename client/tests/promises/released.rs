//! Tests that programs written against released versions of this library compile unchanged.

use std::path::Path;

/// Compiles a released source file as a module, so that no library is compiled a second time.
macro_rules! released {
    ($name:ident, $path:literal) => {
        #[allow(clippy::all, clippy::pedantic, clippy::restriction, reason = "released as it is")]
        #[allow(unreachable_pub, missing_docs, dead_code, reason = "released as it is")]
        #[path = $path]
        mod $name;
    };
}

released!(sdk_8b220a6, "../../../tests/released/8b220a6/sdk/src/lib.rs");
released!(sdk_2a01ecd, "../../../tests/released/2a01ecd/sdk/src/lib.rs");
released!(first_mail_2a01ecd, "../../../tests/released/2a01ecd/sdk/src/bin/first_mail.rs");
released!(seal_file_2a01ecd, "../../../tests/released/2a01ecd/sdk/src/bin/seal_file.rs");
released!(watch_2a01ecd, "../../../tests/released/2a01ecd/sdk/src/bin/watch.rs");
released!(sdk_a84b2e0, "../../../tests/released/a84b2e0/sdk/src/lib.rs");

#[test]
fn a_released_program_still_creates_certified_identities() {
    let folder = tempfile::tempdir().unwrap();
    let trust = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/released/8b220a6/people/cluster.trust");
    let copy = folder.path().join("cluster.trust");
    std::fs::copy(trust, &copy).unwrap();
    // The cluster does not trust the CA that the program creates, so every step before the card's check succeeds.
    let refused = sdk_8b220a6::sender(&copy, folder.path(), b"Subject: hello\r\n\r\n").unwrap_err();
    assert!(refused.to_string().contains("is not a trust anchor"), "{refused}");
}

#[test]
fn every_released_sdk_source_is_compiled() {
    let releases = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/released");
    let list = |path: &Path| std::fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path());
    let mut pending_paths: Vec<_> = list(&releases).map(|release| release.join("sdk/src")).collect();
    // Not every release comes with a program.
    pending_paths.retain(|path| path.exists());
    assert!(!pending_paths.is_empty());
    while let Some(path) = pending_paths.pop() {
        if path.is_dir() {
            pending_paths.extend(list(&path));
        } else {
            let name = path.strip_prefix(&releases).unwrap().to_str().unwrap();
            assert!(include_str!("released.rs").contains(name), "{name} is not compiled");
        }
    }
}
