//! The fuzzer's mutation operators.

use proptest::prelude::*;
use proptest::sample::Index;

use crate::MAX_ERROR;
use crate::cbor::{self, Edit};

/// How many strings of a seed [`with_hostile_strings`] changes.
const MAX_CHANGED_STRINGS: usize = 32;

/// Boundary values of integers and of their encodings.
const BOUNDARY_VALUES: [u64; 16] = [
    0,
    1,
    23,
    24,
    255,
    256,
    65_535,
    65_536,
    (1 << 31) - 1,
    1 << 31,
    (1 << 32) - 1,
    1 << 32,
    (1 << 63) - 1,
    1 << 63,
    u64::MAX - 1,
    u64::MAX,
];

/// Text that parsers tend to mishandle.
const SPECIAL_STRINGS: [&[u8]; 22] = [
    b"\0",
    b"\r",
    b"\n",
    b"\r\n",
    b"\r\n\r\n",
    b"\x1b[2J",
    b"\xEF\xBB\xBF",
    b"\xff\xfe",
    b"\xC3",
    "\u{202e}".as_bytes(),
    "ı".as_bytes(),
    b"\"",
    b"'",
    b"\\",
    b"=?utf-8?B?/w==?=",
    b"%n%s",
    b"-----BEGIN ",
    b"-----",
    b"--",
    b"((((((((((((((((",
    b"[[[[[[[[[[[[[[[[",
    b"{{{{{{{{{{{{{{{{",
];

/// Numbers as text.
const NUMBERS: [&[u8]; 9] =
    [b"0", b"-1", b"-0", b"00", b"1e999", b"0x10", b"4294967296", b"18446744073709551616", b"nan"];

/// One mutation. Positions are relative, so that they stay in range after earlier mutations.
#[derive(Clone, Debug)]
pub(crate) enum Change {
    Flip(Index, u8),
    Set(Index, u8),
    Insert(Index, Vec<u8>),
    Special(Index, Index),
    Remove(Index, u16),
    Truncate(Index),
    Repeat(Index, u8, u16),
    Extreme(Index, u8, Index),
    Splice {
        at: Index,
        source: Index,
        from: Index,
        to: Index,
    },
    /// Edits a CBOR item, or inserts a word if the target has a dictionary.
    Item(Index, Edit),
    Line(Index, Index, u8),
    Number(Index, Index),
}

fn edit() -> impl Strategy<Value = Edit> {
    prop_oneof![
        3 => any::<Index>().prop_map(|index| Edit::Value(*index.get(&BOUNDARY_VALUES))),
        1 => any::<u64>().prop_map(Edit::Value),
        1 => (0..70_000_u64).prop_map(Edit::Value),
        1 => Just(Edit::LongHead),
        1 => Just(Edit::Indefinite),
        1 => any::<u8>().prop_map(Edit::Major),
        2 => prop_oneof![0..70_usize, Just(1000), Just(70_000)].prop_map(Edit::Resize),
        1 => (0..8_usize).prop_map(Edit::Duplicate),
        1 => (0..8_usize).prop_map(Edit::Remove),
        1 => (0..8_usize).prop_map(Edit::MoveToFront),
        1 => prop_oneof![1..4_usize, Just(200), Just(100_000)].prop_map(Edit::Nest),
        1 => prop::collection::vec(any::<u8>(), 0..6).prop_map(Edit::Replace),
    ]
}

pub(crate) fn change() -> impl Strategy<Value = Change> {
    prop_oneof![
        2 => (any::<Index>(), 0..8_u8).prop_map(|(at, bit)| Change::Flip(at, bit)),
        2 => (any::<Index>(), any::<u8>()).prop_map(|(at, byte)| Change::Set(at, byte)),
        1 => (any::<Index>(), prop::collection::vec(any::<u8>(), 1..8)).prop_map(|(at, bytes)| Change::Insert(at, bytes)),
        1 => (any::<Index>(), any::<Index>()).prop_map(|(at, choice)| Change::Special(at, choice)),
        1 => (any::<Index>(), 1..64_u16).prop_map(|(at, count)| Change::Remove(at, count)),
        1 => any::<Index>().prop_map(Change::Truncate),
        1 => (any::<Index>(), 1..64_u8, 2..300_u16).prop_map(|(at, length, times)| Change::Repeat(at, length, times)),
        1 => (any::<Index>(), 0..4_u8, any::<Index>()).prop_map(|(at, width, value)| Change::Extreme(at, width, value)),
        1 => (any::<Index>(), any::<Index>(), any::<Index>(), any::<Index>())
            .prop_map(|(at, source, from, to)| Change::Splice { at, source, from, to }),
        8 => (any::<Index>(), edit()).prop_map(|(at, edit)| Change::Item(at, edit)),
        1 => (any::<Index>(), any::<Index>(), 0..3_u8).prop_map(|(from, to, kind)| Change::Line(from, to, kind)),
        1 => (any::<Index>(), any::<Index>()).prop_map(|(at, choice)| Change::Number(at, choice)),
    ]
}

impl Change {
    /// Mutates `bytes`. Splices take their pieces from `seeds`.
    pub(crate) fn apply(&self, bytes: &mut Vec<u8>, seeds: &[&[u8]], words: &[&[u8]]) {
        let length = bytes.len();
        let at = |position: &Index| position.index(length.max(1));
        match self {
            Self::Flip(position, bit) => {
                if let Some(byte) = bytes.get_mut(at(position)) {
                    *byte ^= 1 << bit;
                }
            }
            Self::Set(position, to) => {
                if let Some(byte) = bytes.get_mut(at(position)) {
                    *byte = *to;
                }
            }
            Self::Insert(position, new) => splice(bytes, position.index(length + 1), 0, new),
            Self::Special(position, choice) => {
                splice(bytes, position.index(length + 1), 0, choice.get::<&[u8]>(&SPECIAL_STRINGS))
            }
            Self::Remove(position, count) => splice(bytes, at(position), usize::from(*count), b""),
            Self::Truncate(position) => bytes.truncate(position.index(length + 1)),
            Self::Repeat(position, count, times) => {
                let at = at(position);
                let chunk = bytes.get(at..(at + usize::from(*count)).min(length)).unwrap_or_default();
                let chunk = chunk.repeat((*times).into());
                splice(bytes, at.min(length), 0, &chunk);
            }
            Self::Extreme(position, width, choice) => {
                let width = 1_usize << width;
                let number = choice.get(&BOUNDARY_VALUES).to_be_bytes();
                splice(bytes, at(position), width, number.get(8 - width..).unwrap_or_default());
            }
            Self::Splice { at: position, source, from, to } => {
                if seeds.is_empty() {
                    return;
                }
                let other = source.get::<&[u8]>(seeds);
                let (from, to) = (from.index(other.len() + 1), to.index(other.len() + 1));
                let chunk = other.get(from.min(to)..from.max(to)).unwrap_or_default();
                splice(bytes, position.index(length + 1), 0, chunk);
            }
            Self::Item(position, _) if !words.is_empty() => {
                let choice = position.index((length + 1) * words.len());
                let word = words.get(choice % words.len()).copied().unwrap_or_default();
                splice(bytes, choice / words.len(), 0, word);
            }
            Self::Item(position, edit) => {
                if let Some(mut tree) = cbor::parse(bytes) {
                    let count = tree.count();
                    if let Some(node) = tree.nth(position.index(count)) {
                        node.apply(edit);
                    }
                    *bytes = tree.to_bytes();
                }
            }
            Self::Line(from, to, kind) => {
                let mut lines: Vec<&[u8]> = bytes.split_inclusive(|byte| *byte == b'\n').collect();
                if lines.is_empty() {
                    return;
                }
                let (from, to) = (from.index(lines.len()), to.index(lines.len()));
                match kind {
                    0 => drop(lines.remove(from)),
                    1 => lines.swap(from, to),
                    _ => lines.insert(to, lines.get(from).copied().unwrap_or_default()),
                }
                *bytes = lines.concat();
            }
            Self::Number(position, choice) => {
                let digit = |index: usize| bytes.get(index).is_some_and(u8::is_ascii_digit);
                let start = (at(position)..length).find(|index| digit(*index));
                if let Some(start) = start {
                    let count = (start..length).take_while(|index| digit(*index)).count();
                    splice(bytes, start, count, choice.get::<&[u8]>(&NUMBERS));
                }
            }
        }
    }
}

/// Copies of a text in which one quoted string gains a control character, or outgrows an error. They stay valid JSON or
/// TOML, which random mutations rarely do, and so reach the errors that quote a value.
pub(crate) fn with_hostile_strings(seed: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    let quotes = str::from_utf8(seed).unwrap_or_default().match_indices(['"', '\'']);
    quotes.step_by(2).take(MAX_CHANGED_STRINGS).flat_map(|(at, _)| {
        ["\u{9b}".as_bytes(), &[b'a'; MAX_ERROR]].map(|text| {
            let mut bytes = seed.to_vec();
            splice(&mut bytes, at + 1, 0, text);
            bytes
        })
    })
}

/// Replaces up to `count` bytes at `at` with `new`.
fn splice(bytes: &mut Vec<u8>, at: usize, count: usize, new: &[u8]) {
    let at = at.min(bytes.len());
    let end = (at + count).min(bytes.len());
    drop(bytes.splice(at..end, new.iter().copied()));
}
