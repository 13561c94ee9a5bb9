//! Fills the cluster that `fairpostctl init` has just created with delivered mails, for `tests/bench/recovery`.

use std::path::Path;

use anyhow::bail;
use fairpost_tests::{FillOptions, fill_with_tokens};

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let [directory, mails, exchanges_per_entry] = arguments.as_slice() else {
        bail!("usage: fill DIRECTORY MAILS MAILS_PER_ENTRY")
    };
    let threads = std::thread::available_parallelism()?.get();
    let exchanges_per_entry = exchanges_per_entry.parse::<std::num::NonZero<usize>>()?.get();
    let options = FillOptions { exchanges: mails.parse()?, exchanges_per_entry, users: 1000, threads };
    println!("{:?}", Box::pin(fill_with_tokens(Path::new(directory), options)).await?);
    Ok(())
}
