//! Generates shell completions and man pages. Not part of the API: it is here because all four programs use this crate.

use std::io;
use std::path::Path;

use clap::Command;
pub use clap_complete::Shell;

/// The script that completes `command` in `shell`.
pub fn completions(shell: Shell, mut command: Command) -> String {
    let (name, mut script) = (command.get_name().to_owned(), Vec::new());
    clap_complete::generate(shell, &mut command, name, &mut script);
    String::from_utf8_lossy(&script).into_owned()
}

/// Writes a page for `command` and each subcommand. `environment` describes the variables that belong to no option.
pub fn man_pages(mut command: Command, environment: Option<&str>, directory: &Path) -> io::Result<()> {
    if let Some(environment) = environment {
        let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
        command = command.after_help(format!("{help}\n\n{environment}"));
    }
    clap_mangen::generate_to(command, directory)
}
