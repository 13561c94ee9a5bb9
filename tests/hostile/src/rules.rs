//! Tests that the fuzzer detects a violation of each of its rules.

use std::cell::Cell;
use std::time::Duration;

use crate::cbor;
use crate::growth;
use crate::{Effort, Target};

const EFFORT: Effort = Effort { cases: 3000, time: None, seed: 7 };

thread_local! {
    static STEPS: Cell<u64> = const { Cell::new(0) };
}

/// A clock that advances only by [`work`].
const STEP_CLOCK: Option<growth::Clock> = Some(|| Duration::from_micros(STEPS.get()));

fn work(steps: usize) {
    STEPS.set(STEPS.get() + steps as u64);
}

/// Returns the target's violation under mutation or growth, and deletes the input that the fuzzer has saved.
fn violation(target: Target) -> String {
    let seeds: Vec<&[u8]> = target.seeds().iter().map(Vec::as_slice).collect();
    let directory = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../corpus").join(target.name());
    let result = crate::plan::run_mutations(&target, &seeds, EFFORT.cases, EFFORT.seed);
    let result = result.and_then(|()| growth::check(&target, STEP_CLOCK));
    if directory.exists() {
        std::fs::remove_dir_all(directory).unwrap();
    }
    result.unwrap_err()
}

/// `{0: "tag", 1: h'a1 00 07'}`, where the inner map is what counts.
fn nested() -> Vec<u8> {
    let mut bytes = vec![0xa2, 0, 0x63];
    bytes.extend_from_slice(b"tag");
    bytes.extend_from_slice(&[1, 0x43, 0xa1, 0, 7]);
    bytes
}

#[test]
fn a_panic_behind_an_outer_length_is_found_and_shrunk() {
    // A mutation reaches the two-byte number only if it also corrects the outer length.
    let target = Target::new("rules-panic", |bytes| {
        let inner = bytes.get(8..).unwrap_or_default();
        let wraps = bytes.get(7).is_some_and(|head| head & 31 == inner.len() as u8);
        assert!(!(wraps && inner.starts_with(&[0xa1, 0, 0x19])), "two bytes");
        if inner == [0xa1, 0, 7] { Ok(()) } else { Err("at 8") }
    });
    let violation = violation(target.seed(nested()));
    assert!(violation.contains("panicked: two bytes"), "{violation}");
}

#[test]
fn an_ignored_length_is_found_without_luck() {
    let target = Target::one_encoding("rules-length", |bytes| match bytes {
        [0x81, 0x80..=0x82, 1, 2] => Ok(vec![0x81, 0x82, 1, 2]),
        _ => Err("at 0"),
    });
    let violation = Effort { cases: 0, ..EFFORT }.fuzz(&target.seed([0x81, 0x82, 1, 2])).unwrap_err();
    assert!(violation.contains("with a wrong length: accepted"), "{violation}");
}

#[test]
fn an_echoed_string_is_found_without_luck() {
    let violation = |quote: fn(&str) -> String| {
        let target = Target::new("rules-echo", move |bytes| match bytes {
            b"name = 'a'" => Ok(()),
            _ => Err(quote(&String::from_utf8_lossy(bytes))),
        });
        Effort { cases: 0, ..EFFORT }.fuzz(&target.seed("name = 'a'")).unwrap_err()
    };
    assert!(
        violation(|text| format!("{text:.20}")).contains("changed string: an error with control characters")
    );
    assert!(violation(|text| format!("{text:?}")).contains("changed string: an error of"));
}

#[test]
fn a_panic_behind_a_keyword_is_found() {
    let target = Target::lenient("rules-keyword", |bytes| assert!(bytes != b"<second>", "keyword"));
    let violation = violation(target.seed(*b"<>").dictionary(b"first|second"));
    assert!(violation.contains("panicked: keyword"), "{violation}");
}

#[test]
fn memory_that_the_input_does_not_justify_is_found() {
    let target = Target::new("rules-memory", |bytes| {
        let claimed = bytes.get(..4).and_then(|head| head.try_into().ok()).map_or(0, u32::from_be_bytes);
        drop(std::hint::black_box(Vec::<u8>::with_capacity((claimed as usize).min(1 << 30))));
        Err::<(), _>("at 0")
    });
    assert!(violation(target.seed([0, 0, 0, 9])).contains("bytes for an input of"));
}

#[test]
fn quadratic_work_is_found() {
    let target = |power| Target::lenient("rules-time", move |bytes| work(bytes.len().pow(power)));
    assert_eq!(growth::check(&target(1), STEP_CLOCK), Ok(()));
    let violation = growth::check(&target(2), STEP_CLOCK).unwrap_err();
    assert!(violation.contains("more than linear"), "{violation}");
}

#[test]
fn quadratic_work_on_long_lists_is_found() {
    let target = Target::new("rules-list", |bytes| {
        let Some(cbor::Node::List { items, .. }) = cbor::parse(bytes) else { return Err("at 0") };
        work(items.len().pow(2));
        Ok(())
    });
    let violation = growth::check(&target.seed([0x81, 0]).longest(200_000).memory(1000, 1 << 20), STEP_CLOCK)
        .unwrap_err();
    assert!(violation.contains("item 0 of seed 0") && violation.contains("more than linear"), "{violation}");
}

#[test]
fn mutations_may_fail_without_naming_a_place() {
    let vague = Target::new("rules-vague", |_| Err::<(), _>("malformed"));
    assert_eq!(crate::plan::run_mutations(&vague, &[], 10, 0), Ok(()));
    assert!(vague.check(b"").is_err());
    let with_escape = Target::new("rules-vague", |_| Err::<(), _>("\u{1b}"));
    assert!(with_escape.check_mutation(b"").is_err());
}

#[test]
fn errors_that_help_nobody_are_found() {
    for (error, expected) in [
        (String::new(), "of 0 characters"),
        ("malformed".to_owned(), "names no place"),
        ("at most 7 expected".to_owned(), "names no place"),
        ("the size at 3: \u{1b}[2J".to_owned(), "control"),
        ("at 7 ".repeat(400), "characters"),
    ] {
        let target = Target::new("rules-error", move |_| Err::<(), _>(error.clone()));
        let violation = violation(target.places(&["the size"]));
        assert!(violation.contains(expected), "{violation}");
    }
    let good = Target::new("rules-error", |_| Err::<(), _>("the size: 7 found")).places(&["the size"]);
    assert_eq!(good.check(b""), Ok(false));
}

#[test]
fn a_second_encoding_is_found() {
    // The decoder accepts leading bytes, which it drops when it re-encodes.
    let target = Target::one_encoding("rules-encoding", |bytes| match bytes {
        [.., last] => Ok(vec![*last]),
        [] => Err("at 0"),
    });
    assert!(violation(target.seed([7])).contains("re-encoded differently from byte"));
}

#[test]
fn trees_are_written_as_they_were_read_and_their_lengths_are_set_right() {
    let mut tree = cbor::parse(&nested()).unwrap();
    assert_eq!(tree.to_bytes(), nested());
    // The map, two keys with a text and a wrapped map, which has a key and a value.
    assert_eq!(tree.count(), 8);
    tree.nth(7).unwrap().apply(&cbor::Edit::Value(65_535));
    assert_eq!(tree.to_bytes().get(6..).unwrap(), [1, 0x45, 0xa1, 0, 0x19, 0xff, 0xff]);
}
