//! Defines a fuzz target: a decoder, and the rules that it must obey for any input.

use std::cell::Cell;
use std::convert::Infallible;
use std::fmt::Display;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// The maximum length of an error message in characters, so that a person can read it.
pub const MAX_ERROR: usize = 1000;

/// The decoder's error, or else the re-encoded value if the format has a canonical encoding.
type Outcome = Result<Option<Vec<u8>>, String>;
type Decode = Box<dyn Fn(&[u8]) -> Outcome>;

/// A decoder to fuzz.
pub struct Target {
    name: &'static str,
    decode: Decode,
    seeds: Vec<Vec<u8>>,
    places: Vec<&'static str>,
    factor: u64,
    constant: u64,
    longest: usize,
    pub(crate) words: Vec<&'static [u8]>,
    pub(crate) is_slow: bool,
    /// How many inputs it has checked.
    pub(crate) executions: Cell<u64>,
}

impl Target {
    /// Creates a target for a format in which a value may have several encodings.
    pub fn new<T, E: Display>(name: &'static str, decode: impl Fn(&[u8]) -> Result<T, E> + 'static) -> Self {
        Self::build(
            name,
            Box::new(move |bytes| decode(bytes).map(|_| None).map_err(|error| error.to_string())),
        )
    }

    /// Creates a target for a format with a canonical encoding. `decode` returns the re-encoded value.
    pub fn one_encoding<E: Display>(
        name: &'static str,
        decode: impl Fn(&[u8]) -> Result<Vec<u8>, E> + 'static,
    ) -> Self {
        Self::build(name, Box::new(move |bytes| decode(bytes).map(Some).map_err(|error| error.to_string())))
    }

    /// Creates a target for a parser that has no error messages, because it reads what it can.
    pub fn lenient<T>(name: &'static str, parse: impl Fn(&[u8]) -> T + 'static) -> Self {
        Self::new(name, move |bytes| Ok::<_, Infallible>(std::hint::black_box(parse(bytes))))
    }

    fn build(name: &'static str, decode: Decode) -> Self {
        let (factor, constant) = (8, 256 << 10);
        Self {
            name,
            decode,
            seeds: Vec::new(),
            places: Vec::new(),
            factor,
            constant,
            longest: 1 << 20,
            words: Vec::new(),
            is_slow: false,
            executions: Cell::new(0),
        }
    }

    /// Adds a valid input to mutate.
    #[must_use]
    pub fn seed(mut self, bytes: impl Into<Vec<u8>>) -> Self {
        self.seeds.push(bytes.into());
        self
    }

    /// Adds the format's keywords, separated by `|`. Mutations insert them, and large inputs repeat them.
    #[must_use]
    pub fn dictionary(mut self, words: &'static [u8]) -> Self {
        self.words.extend(words.split(|byte| *byte == b'|'));
        self
    }

    /// Marks a slow decoder. Except in long runs, its large inputs have a sixteenth of their size.
    #[must_use]
    pub const fn slow(mut self) -> Self {
        self.is_slow = true;
        self
    }

    /// Adds words with which the decoder's errors name a location, besides an offset ("at 17") or an item's index
    /// ("vote 3").
    #[must_use]
    pub fn places(mut self, places: &[&'static str]) -> Self {
        self.places.extend(places);
        self
    }

    /// Limits peak memory to `factor` bytes per input byte, plus `constant`. The defaults are 8 and 256 KiB.
    #[must_use]
    pub const fn memory(mut self, factor: u64, constant: u64) -> Self {
        (self.factor, self.constant) = (factor, constant);
        self
    }

    /// Sets the size of the longest input that the decoder's caller can pass. The default is 1 MiB.
    #[must_use]
    pub const fn longest(mut self, bytes: usize) -> Self {
        self.longest = bytes;
        self
    }

    pub(crate) const fn name(&self) -> &'static str {
        self.name
    }

    pub(crate) fn seeds(&self) -> &[Vec<u8>] {
        &self.seeds
    }

    pub(crate) const fn longest_input(&self) -> usize {
        self.longest
    }

    /// Decodes `bytes`, and discards the result.
    pub(crate) fn decode_only(&self, bytes: &[u8]) {
        drop((self.decode)(bytes));
    }

    /// Returns the decoder's error for these bytes, if any.
    pub(crate) fn error(&self, bytes: &[u8]) -> Option<String> {
        (self.decode)(bytes).err()
    }

    /// Decodes a fixed input. Returns whether it was accepted, or an error that names the violated rule.
    pub(crate) fn check(&self, bytes: &[u8]) -> Result<bool, String> {
        let Some(error) = self.check_mutation(bytes)? else { return Ok(true) };
        if names_offset(&error) || self.places.iter().any(|word| error.contains(word)) {
            return Ok(false);
        }
        Err(format!("an error that names no place: {error:?}"))
    }

    /// Decodes a random input, and returns the decoder's error, if any. That need not name a place, because no list of
    /// words covers all errors.
    pub(crate) fn check_mutation(&self, bytes: &[u8]) -> Result<Option<String>, String> {
        self.executions.set(self.executions.get() + 1);
        let mut outcome = None;
        let memory = allocation_counter::measure(|| {
            // A panic within would leave the counter one level too deep.
            outcome = Some(catch_unwind(AssertUnwindSafe(|| (self.decode)(bytes))));
        });
        let outcome = match outcome {
            Some(Ok(outcome)) => outcome,
            Some(Err(panic)) => return Err(format!("panicked: {}", panic_message(panic.as_ref()))),
            None => return Err("was not run".to_owned()),
        };
        let max_bytes = self.factor * bytes.len() as u64 + self.constant;
        if memory.bytes_max > max_bytes {
            let peak = memory.bytes_max;
            return Err(format!(
                "allocated {peak} bytes for an input of {}, at most {max_bytes} are allowed",
                bytes.len()
            ));
        }
        match outcome {
            Ok(Some(encoded)) if encoded != bytes => {
                let at = encoded.iter().zip(bytes).position(|(a, b)| a != b);
                let at = at.unwrap_or(encoded.len().min(bytes.len()));
                Err(format!("accepted, but re-encoded differently from byte {at} on"))
            }
            Ok(_) => Ok(None),
            Err(error) => Self::check_error(&error).map(|()| Some(error)),
        }
    }

    fn check_error(error: &str) -> Result<(), String> {
        let length = error.chars().count();
        if !(1..=MAX_ERROR).contains(&length) {
            let start: String = error.chars().take(100).collect();
            return Err(format!("an error of {length} characters, 1 to {MAX_ERROR} expected: {start:?}"));
        }
        // Allow newlines: TOML's errors quote the line, and a newline can't control a terminal.
        if error.chars().any(|char| char.is_control() && char != '\n') {
            return Err(format!("an error with control characters: {error:?}"));
        }
        Ok(())
    }
}

/// Whether the text has "at", "byte" or "line" and a number.
fn names_offset(text: &str) -> bool {
    let mut words = text.split([' ', ',', ':', ')', '(', ';']).filter(|word| !word.is_empty()).peekable();
    while let Some(word) = words.next() {
        let next_is_number =
            words.peek().is_some_and(|next| next.bytes().next().is_some_and(|byte| byte.is_ascii_digit()));
        if ["at", "byte", "line"].contains(&word) && next_is_number {
            return true;
        }
    }
    false
}

/// Returns the message of a caught panic.
pub fn panic_message(panic: &(dyn std::any::Any + Send)) -> &str {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("a payload that is not a string")
}
