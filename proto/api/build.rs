//! Generates the gRPC code from `fairpost/v1/*.proto`, with a compiler written in Rust: nothing to install.

use std::path::Path;
use std::{env, error, fs};

use prost::Message as _;

/// The calls that were added to a service after its first release. Programs that implement it may lack them.
const OPTIONAL_CALLS: [(&str, &[&str]); 6] = [
    ("Admin", &["acknowledge_alarm", "raise_level", "revoke_certificate", "set_log_filter", "transfer_lead"]),
    ("Consensus", &["held_snapshot", "pre_vote", "take_lead"]),
    ("Epochs", &["get_closing", "list_exchange_ids"]),
    ("Exchange", &["confirm_posting"]),
    ("Handover", &["check_start", "reinstate_change"]),
    ("Peer", &["advance", "heal", "list_unlogged_proofs"]),
];

fn main() -> Result<(), Box<dyn error::Error>> {
    println!("cargo::rerun-if-changed=fairpost");
    let paths = fs::read_dir("fairpost/v1")?.map(|entry| entry.map(|entry| entry.path()));
    let mut files = paths.collect::<Result<Vec<_>, _>>()?;
    files.retain(|file| file.extension().is_some_and(|extension| extension == "proto"));
    files.sort();
    let descriptors = protox::compile(files, ["."])?;
    let out = env::var("OUT_DIR")?;
    fs::write(Path::new(&out).join("fairpost.bin"), descriptors.encode_to_vec())?;
    tonic_prost_build::configure().compile_fds(descriptors)?;
    let generated = Path::new(&out).join("fairpost.v1.rs");
    let code = with_default_methods(fs::read_to_string(&generated)?);
    fs::write(generated, code.ok_or("one of OPTIONAL_CALLS is not in the generated code")?)?;
    Ok(())
}

/// Makes the optional calls answer UNIMPLEMENTED by default. tonic's own option would change the streams' types.
fn with_default_methods(mut code: String) -> Option<String> {
    for (service, calls) in OPTIONAL_CALLS {
        for call in calls {
            let mut offset = 0;
            for text in [format!("pub trait {service}:"), format!("async fn {call}("), ";".to_owned()] {
                offset += code.get(offset..)?.find(&text)?;
            }
            code.replace_range(
                offset..=offset,
                &format!(" {{ drop(request); Err(tonic::Status::unimplemented({call:?})) }}"),
            );
        }
    }
    Some(code)
}
