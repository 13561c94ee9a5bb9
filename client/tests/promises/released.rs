//! Tests that the Rust examples of the released manual compile unchanged.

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

released!(first_mail, "../../../tests/released/a48bc92/sdk/src/bin/first_mail.rs");
released!(quick_start, "../../../tests/released/a48bc92/sdk/src/bin/quick_start.rs");
released!(seal_file, "../../../tests/released/a48bc92/sdk/src/bin/seal_file.rs");
released!(watch, "../../../tests/released/a48bc92/sdk/src/bin/watch.rs");

#[test]
fn every_released_sdk_source_is_compiled() {
    let releases = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/released");
    let list = |path: &Path| std::fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path());
    let mut pending_paths: Vec<_> = list(&releases).map(|release| release.join("sdk/src")).collect();
    // Only the latest release comes with programs.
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
