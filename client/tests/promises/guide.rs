//! Tests that the Rust code in `docs/developing/rust.md` compiles as pasted: each block alone, and all blocks in one
//! file.
//!
//! Every block must be a whole example, or one or more whole items of an example, and the examples are compiled. If a
//! block consists of items, their example may have imports only inside its functions, and no item may call a function
//! of another block. So a block lacks nothing when it is pasted alone.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

fn crate_dir() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

fn examples() -> Vec<String> {
    let files = fs::read_dir(crate_dir().join("examples")).unwrap().map(|file| file.unwrap().path());
    files.filter(|path| path.is_file()).map(|path| fs::read_to_string(path).unwrap()).collect()
}

fn without_header(example: &str) -> String {
    example.split_inclusive('\n').skip_while(|line| line.starts_with("//!")).collect()
}

/// The items of an example, each with its comment.
fn items(example: &str) -> Vec<String> {
    let mut items = vec![String::new()];
    for line in example.lines() {
        let item = items.last_mut().unwrap();
        item.push_str(line);
        item.push('\n');
        // In rustfmt's layout, such a line ends an item.
        if line == "}" || line.starts_with(|first: char| first.is_alphabetic()) && line.ends_with(';') {
            items.push(String::new());
        }
    }
    items.into_iter().map(|item| item.trim().to_owned()).filter(|item| !item.is_empty()).collect()
}

fn defined_functions(item: &str) -> Vec<&str> {
    let lines = item.lines().map(|line| line.strip_prefix("async ").unwrap_or(line));
    lines.filter_map(|line| Some(line.strip_prefix("fn ")?.split_once('(')?.0)).collect()
}

#[test]
fn rust_code_in_the_guide_compiles_as_pasted() {
    let examples = examples();
    // An item that relies on a top-level import would not compile when pasted alone.
    let self_contained =
        examples.iter().filter(|example| !example.lines().any(|line| line.starts_with("use ")));
    let items: Vec<String> = self_contained.flat_map(|example| items(&without_header(example))).collect();
    let all_functions: BTreeSet<&str> = items.iter().flat_map(|item| defined_functions(item)).collect();
    let guide = fs::read_to_string(crate_dir().join("../docs/developing/rust.md")).unwrap();
    let blocks: Vec<&str> =
        guide.split("```rust\n").skip(1).map(|rest| rest.split("```").next().unwrap()).collect();
    assert!(blocks.len() >= 2, "the guide has only {} Rust blocks", blocks.len());
    for block in blocks {
        if examples
            .iter()
            .any(|example| [example.trim(), without_header(example).trim()].contains(&block.trim()))
        {
            continue;
        }
        let mut rest = block.trim().to_owned();
        let own_functions: BTreeSet<&str> = defined_functions(block).into_iter().collect();
        while !rest.is_empty() {
            let Some(item) = items.iter().find(|item| rest.starts_with(item.as_str())) else {
                panic!("this is in the guide, and is no whole item of an example without imports:\n{rest}");
            };
            rest = rest.split_off(item.len()).trim().to_owned();
        }
        for other in all_functions.difference(&own_functions) {
            assert!(
                !block.contains(&format!(" {other}(")),
                "{other} is missing where this is pasted:\n{block}"
            );
        }
    }
}

#[test]
fn front_pages_show_the_quick_start() {
    let read = |name: &str| fs::read_to_string(crate_dir().join(name)).unwrap();
    let example = without_header(&read("examples/quick_start.rs"));
    for page in ["src/lib.rs", "README.md", "../docs/developing/rust.md"] {
        assert!(read(page).replace("//! ", "").replace("//!", "").contains(example.trim()), "{page}");
    }
    let python = |page| read(page).split("```").find(|block| block.starts_with("python")).unwrap().to_owned();
    assert_eq!(python("../README.md"), python("../docs/developing/python.md"));
}
