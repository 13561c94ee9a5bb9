//! Checks that a decoder's time and memory grow at most linearly with the size of its input.
//!
//! Memory is always checked. CPU time varies with the machine's load, so only long runs compare it. Ten times the input
//! may take up to forty times as long before that counts as superlinear. A run of a few milliseconds passes whatever
//! the ratio.

use std::time::Duration;

use crate::Target;
use crate::cbor::{self, Edit, Node};

/// Shorter runs pass whatever their ratio.
const MIN_COMPARED_TIME: Duration = Duration::from_millis(40);
/// How many times longer ten times the input may take.
const MAX_TIME_RATIO: u32 = 40;

/// Large inputs repeat one of these.
const PATTERNS: [&[u8]; 24] = [
    b"\0",
    b"\xff",
    b"a",
    b"\n",
    b"\r",
    b" ",
    b"\x81",
    b"\x9f",
    b"\xa1\x00",
    b"\xd2",
    b"\x30\x80",
    b"\x0a\x80",
    b"[",
    b"(",
    b"{\"a\":",
    b"\\\"",
    b";a=b",
    b"a: b\n",
    b"a.",
    b"--b\n",
    b"-----BEGIN CERTIFICATE-----\n",
    b"-----BEGIN A-----\n-----END A-----\n",
    b"-> a b\n",
    b"\n\n--b\nContent-Type: multipart/mixed; boundary=b\n",
];

/// Returns this thread's CPU time.
pub(crate) type Clock = fn() -> Duration;

/// Checks a target against every generated input pattern, at two sizes. Without a clock, no times are compared.
pub(crate) fn check(target: &Target, clock: Option<Clock>) -> Result<(), String> {
    let longest = target.longest_input() / if target.is_slow && clock.is_none() { 16 } else { 1 };
    let now = clock.unwrap_or(|| Duration::ZERO);
    for shape in shapes(target) {
        let (small, large) = (shape.make(longest / 10), shape.make(longest));
        let timed_check = |input: &[u8]| {
            let started_at = now();
            target.check(input).map(|_| now() - started_at).map_err(|violation| {
                format!("{}: {} bytes of {}: {violation}", target.name(), input.len(), shape.description)
            })
        };
        let (small_time, large_time) = (timed_check(&small)?, timed_check(&large)?);
        if large_time <= MIN_COMPARED_TIME.max(small_time * MAX_TIME_RATIO / 2) {
            continue;
        }
        // Measure again, because a shared CPU can make a short run look long.
        let [small_time, large_time] =
            [&small, &large].map(|input| shortest_time(now, 3, || target.decode_only(input)));
        if large_time > small_time.max(Duration::from_micros(100)) * MAX_TIME_RATIO {
            return Err(format!(
                "{}: {} bytes of {} take {large_time:?}, {} bytes take {small_time:?}: more than linear",
                target.name(),
                large.len(),
                shape.description,
                small.len(),
            ));
        }
    }
    Ok(())
}

/// Runs both. In a long run, it also asserts that `work` takes less than `factor` times as long as `reference`.
#[track_caller]
pub fn assert_within(factor: u32, work: impl Fn(), reference: impl Fn()) {
    work();
    reference();
    if let Some(now) = crate::Effort::from_environment().clock() {
        let (work, reference) = (shortest_time(now, 10, work), shortest_time(now, 10, reference));
        assert!(work < reference * factor, "{work:?} is not less than {factor} times {reference:?}");
    }
}

fn shortest_time(now: Clock, runs: usize, work: impl Fn()) -> Duration {
    let run = |_| {
        let started_at = now();
        work();
        now() - started_at
    };
    (0..runs).map(run).min().unwrap_or_default()
}

struct Shape {
    description: String,
    make: Box<dyn Fn(usize) -> Vec<u8>>,
}

impl Shape {
    fn make(&self, length: usize) -> Vec<u8> {
        (self.make)(length)
    }
}

fn shapes(target: &Target) -> Vec<Shape> {
    let mut shapes: Vec<Shape> = PATTERNS
        .iter()
        .map(|pattern| Shape {
            description: format!("{:?}", String::from_utf8_lossy(pattern)),
            make: Box::new(|length| repeated(pattern, length)),
        })
        .collect();
    for &word in &target.words {
        let start = target.seeds().first().cloned().unwrap_or_default();
        shapes.push(Shape {
            description: format!("seed 0 and {:?}", String::from_utf8_lossy(word)),
            make: Box::new(move |length| [start.clone(), repeated(word, length)].concat()),
        });
    }
    for (index, seed) in target.seeds().iter().take(2).cloned().enumerate() {
        let whole = seed.clone();
        shapes.push(Shape {
            description: format!("seed {index} repeated"),
            make: Box::new(move |length| repeated(&whole, length)),
        });
        let start = seed.clone();
        shapes.push(Shape {
            description: format!("seed {index} and zeros"),
            make: Box::new(move |length| [start.clone(), vec![0; length]].concat()),
        });
        let Some(tree) = cbor::parse(&seed) else {
            let (front, back) = seed.split_at(seed.len() / 2);
            let (front, back) = (front.to_vec(), back.to_vec());
            shapes.push(Shape {
                description: format!("the middle of seed {index}"),
                make: Box::new(move |length| [&front[..], &vec![b'A'; length], &back].concat()),
            });
            continue;
        };
        let count = tree.count();
        for item in (0..count).step_by(count.div_ceil(24)) {
            let tree = tree.clone();
            shapes.push(Shape {
                description: format!("item {item} of seed {index}"),
                make: Box::new(move |length| grow_item(tree.clone(), item, length)),
            });
        }
    }
    shapes
}

/// Encodes the tree with one item grown to about `length`: a string is padded, and a list repeats its last item.
fn grow_item(mut tree: Node, item: usize, length: usize) -> Vec<u8> {
    match tree.nth(item) {
        // `Edit::Resize` caps a list's length, which would make both sizes of the input the same.
        Some(Node::List { items, .. }) => {
            if let Some(last) = items.last().cloned() {
                items.resize(length / last.to_bytes().len().max(1), last);
            }
        }
        Some(node) => node.apply(&Edit::Resize(length)),
        None => {}
    }
    tree.to_bytes()
}

fn repeated(pattern: &[u8], length: usize) -> Vec<u8> {
    // An iterator over single bytes would take longer than most decoders.
    let mut bytes = pattern.repeat(length.div_ceil(pattern.len().max(1)));
    bytes.truncate(length);
    bytes
}
