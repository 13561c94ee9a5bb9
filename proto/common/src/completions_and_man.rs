//! Generates shell completions and man pages.

use std::path::Path;
use std::{fs, io};

use clap::Command;
pub use clap_complete::Shell;

/// The script that completes `command` in `shell`.
pub fn completions(shell: Shell, mut command: Command) -> String {
    let (name, mut script) = (command.get_name().to_owned(), Vec::new());
    clap_complete::generate(shell, &mut command, &name, &mut script);
    let script = String::from_utf8_lossy(&script);
    match shell {
        // clap_complete spells a hyphen in the program's name in two ways, so no subcommand would match its case label.
        Shell::Bash => script.replace(&name.replace('-', "__subcmd__"), &name.replace('-', "__")),
        _ => script.into_owned(),
    }
}

/// Writes a man page for `command` and each subcommand into `directory`, which is created if necessary. `environment`
/// is the help text for the environment variables that belong to no option.
pub fn man_pages(mut command: Command, environment: Option<&str>, directory: &Path) -> io::Result<()> {
    if let Some(environment) = environment {
        let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
        command = command.after_help(format!("{help}\n\n{environment}"));
    }
    fs::create_dir_all(directory).and_then(|()| clap_mangen::generate_to(command, directory)).map_err(
        |error| {
            io::Error::new(
                error.kind(),
                format!("cannot write into the directory {}: {error}", directory.display()),
            )
        },
    )
}
