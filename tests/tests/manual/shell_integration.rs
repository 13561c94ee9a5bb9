//! Tests the help, completions and man pages that the programs generate, by using them in bash and man.

use std::fs;
use std::path::Path;
use std::process::Command;

use fairpost_tests::binary;

/// Loads the completions of the program `$0`, and prints what Tab offers after the words in `$@`.
const PRESS_TAB: &str = r#"
    eval "$("$0" completions bash)"
    [[ $(complete -p "$1") =~ -F\ ([^ ]+) ]]
    COMP_WORDS=("$@") COMP_CWORD=$(($# - 1))
    "${BASH_REMATCH[1]}" "$1" "${COMP_WORDS[-1]}" "${COMP_WORDS[-2]}"
    echo "${COMPREPLY[@]}"
"#;

#[test]
#[ignore = "system, ci"]
fn bash_completes_each_programs_options() {
    for (line, expected) in [
        ("fairpost seal --prot", "--protocol"),
        ("fairpostd run --conf", "--config"),
        ("fairpostctl key ceremony --di", "--dir"),
        ("fairpost-gateway api-", "api-key"),
        ("fairpost-gateway run --conf", "--config"),
        ("fairpost-gateway api-key li", "list"),
        ("fairpost-gateway api-key list --he", "--help"),
    ] {
        let words: Vec<&str> = line.split(' ').collect();
        let program = binary(words.first().unwrap());
        let output = Command::new("bash").args(["-c", PRESS_TAB]).arg(program).args(&words).output().unwrap();
        assert_eq!(String::from_utf8_lossy(&output.stdout).trim(), expected, "{line}: {output:?}");
    }
}

/// Returns the help of this command and of all its subcommands, in a terminal of this width.
fn help_pages(words: &[&str], columns: &str) -> Vec<String> {
    let mut command = Command::new(binary(words[0]));
    let output = command.args(&words[1..]).arg("--help").env("COLUMNS", columns).output().unwrap();
    let help = String::from_utf8(output.stdout).unwrap();
    let (_, list) = help.split_once("\nCommands:\n").unwrap_or_default();
    let list = list.split("\nOptions:").next().unwrap();
    let names = list.lines().filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    let names = names.filter(|name| !["", "help"].contains(name));
    let mut pages: Vec<_> = names.flat_map(|name| help_pages(&[words, &[name]].concat(), columns)).collect();
    pages.push(help);
    pages
}

#[test]
#[ignore = "system, ci"]
fn examples_can_be_pasted_from_a_narrow_terminal() {
    for program in ["fairpost", "fairpostd", "fairpostctl", "fairpost-gateway"] {
        let examples = |columns| -> Vec<String> {
            let pages = help_pages(&[program], columns);
            let paragraphs = pages.iter().flat_map(|page| page.split("\n\n"));
            paragraphs.filter(|paragraph| paragraph.starts_with("Example")).map(str::to_owned).collect()
        };
        let narrow = examples("60");
        assert!(narrow.len() > 3, "{program}: {narrow:?}");
        assert_eq!(narrow, examples("10000"));
    }
}

#[test]
#[ignore = "system, ci"]
fn man_creates_its_directory_or_says_why() {
    for program in ["fairpost", "fairpostd", "fairpostctl", "fairpost-gateway"] {
        let directory = tempfile::tempdir().unwrap();
        let run = |program: &Path, arguments: &[&str]| {
            Command::new(program).args(arguments).current_dir(&directory).output().unwrap()
        };
        let write_pages = |out: &str| run(&binary(program), &["man", "--out", out]);
        let output = write_pages("new/man1");
        assert!(output.status.success(), "{program}: {output:?}");
        let page = run(Path::new("man"), &["--local-file", &format!("new/man1/{program}-man.1")]);
        assert!(String::from_utf8_lossy(&page.stdout).contains("--out"), "{program}: {page:?}");

        fs::write(directory.path().join("file"), "").unwrap();
        let output = write_pages("file/man1");
        let message = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && message.contains("file/man1: Not a directory"), "{output:?}");
        assert!(!write_pages("-").status.success(), "{program} takes - for a directory's name");
    }
}
