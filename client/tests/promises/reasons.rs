//! Tests that the .proto files list exactly the error reasons with which a node rejects calls, because clients in other
//! languages look them up there.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use fairpost_fixtures::files::root;

/// Every service may give this reason.
const OVERLOADED: &str = "OVERLOADED";

/// The services that clients ask, and the sources below node/src/api that reject their calls.
const SERVICES: [(&str, &[&str]); 6] = [
    (
        "exchange",
        &[
            "admission",
            "../coordinator",
            "../members/error.rs",
            "mail_requests.rs",
            "watch.rs",
            "mail_requests",
        ],
    ),
    ("cluster", &["cluster.rs"]),
    ("revocations", &["revocation_status.rs"]),
    ("admin", &["admin.rs", "alarms.rs", "misbehavior.rs", "feature_level.rs", "revocation.rs"]),
    ("audit", &["audit"]),
    ("epoch", &["reconfiguration.rs"]),
];

/// The sources that reject only calls between members, and submitted tokens.
const PEER_SOURCES: [&str; 5] =
    ["epoch_routing.rs", "peer.rs", "peers.rs", "raft.rs", "signature_replication.rs"];

/// The reasons that the Rust sources at this path put into an ErrorInfo.
fn source_reasons(path: &Path) -> BTreeSet<String> {
    if path.is_dir() {
        let files = fs::read_dir(path).unwrap();
        return files.flat_map(|file| source_reasons(&file.unwrap().path())).collect();
    }
    // A renamed file reads as empty here; the test's last loop catches it.
    let text: String = fs::read_to_string(path).unwrap_or_default().split_whitespace().collect();
    let mut found = BTreeSet::new();
    for (call, argument_index) in [("bad_field(", 1), ("precondition(", 0), ("_error_info(", 0)] {
        for rest in text.split(call).skip(1) {
            let reason = rest.split(',').nth(argument_index).and_then(|reason| reason.strip_prefix('"'));
            found.extend(reason.and_then(|reason| Some(reason.split_once('"')?.0.to_uppercase())));
        }
    }
    found
}

/// The reasons in the comment on a service.
fn proto_reasons(service: &str) -> BTreeSet<String> {
    let path = root().join(format!("proto/api/fairpost/v1/{service}.proto"));
    let text = fs::read_to_string(path).unwrap();
    let lines = text.lines().filter_map(|line| line.strip_prefix("// - ")?.split_once(": "));
    lines.map(|(reason, _)| reason.to_owned()).collect()
}

#[test]
fn proto_files_have_every_reason_and_no_other() {
    let sources = root().join("node/src/api");
    let mut listed: BTreeSet<&str> = PEER_SOURCES.into();
    for (service, files) in SERVICES {
        listed.extend(files);
        let mut expected: BTreeSet<String> =
            files.iter().flat_map(|file| source_reasons(&sources.join(file))).collect();
        expected.insert(OVERLOADED.to_owned());
        assert_eq!(proto_reasons(service), expected, "{service}.proto, and what the sources give");
    }
    // A new file with reasons belongs to one of the services.
    let files = fs::read_dir(&sources).unwrap().map(|file| file.unwrap());
    let reasons: BTreeMap<String, BTreeSet<String>> =
        files.map(|file| (file.file_name().into_string().unwrap(), source_reasons(&file.path()))).collect();
    for (file, found) in reasons {
        assert!(
            listed.contains(file.as_str()) || found.is_empty(),
            "{file} gives {found:?}, but belongs to no service"
        );
    }
}
