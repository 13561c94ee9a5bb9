//! `fairpost-gateway`: certified mail from any mail program.
//!
//! One file for each subcommand; what they do is in the library.

mod cli;

use std::process::ExitCode;

fn main() -> ExitCode {
    cli::main()
}
