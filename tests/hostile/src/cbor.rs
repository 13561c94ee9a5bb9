//! Structure-aware CBOR mutation: parses an input into a tree, edits a nested item, and corrects the enclosing lengths.
//!
//! Byte strings that contain CBOR are parsed too, because files contain signed objects, which contain payloads.

/// More levels than any format here has.
const MAX_DEPTH: usize = 24;
/// How many items [`with_short_lengths`] mutates, since each costs a copy of the input.
const MAX_UNDERSTATED_ITEMS: usize = 256;

/// A CBOR data item.
#[derive(Clone, Debug)]
pub(crate) enum Node {
    /// An integer or a simple value, which consists only of its head.
    Number { major: u8, value: u64 },
    /// A byte string (major type 2) or a text string (3).
    String { major: u8, bytes: Vec<u8> },
    /// A byte string that contains an encoded item.
    Wrapped(Box<Node>),
    /// An array (4), a map (5, with alternating keys and values) or a tag (6, with its content).
    List { major: u8, value: u64, items: Vec<Node> },
    /// Arbitrary bytes, written unchanged.
    Raw(Vec<u8>),
}

/// A mutation of one item.
#[derive(Clone, Debug)]
pub(crate) enum Edit {
    /// Replaces the value, or declares a wrong length.
    Value(u64),
    /// Encodes the head with more bytes than necessary.
    LongHead,
    /// Uses indefinite-length encoding.
    Indefinite,
    /// Changes the major type.
    Major(u8),
    /// Resizes the content, and adjusts the length to match.
    Resize(usize),
    /// Duplicates the list element at this index. `Remove` removes it, and `MoveToFront` moves it to the front.
    Duplicate(usize),
    Remove(usize),
    MoveToFront(usize),
    /// Wraps the item in this many arrays.
    Nest(usize),
    /// Replaces the item with these bytes.
    Replace(Vec<u8>),
}

struct Cursor<'a> {
    rest: &'a [u8],
}

impl Cursor<'_> {
    fn take(&mut self, count: u64) -> Option<Vec<u8>> {
        let (bytes, rest) = self.rest.split_at_checked(usize::try_from(count).ok()?)?;
        self.rest = rest;
        Some(bytes.to_vec())
    }

    fn node(&mut self, depth: usize) -> Option<Node> {
        let first = *self.take(1)?.first()?;
        let (major, info) = (first >> 5, first & 31);
        let value = match info {
            0..=23 => u64::from(info),
            24..=27 => {
                self.take(1 << (info - 24))?.iter().fold(0, |value, byte| value << 8 | u64::from(*byte))
            }
            _ => return None,
        };
        let count = match major {
            2 | 3 => {
                let bytes = self.take(value)?;
                let inner =
                    if major == 2 && depth < MAX_DEPTH { parse_list(&bytes, depth + 1) } else { None };
                return Some(match inner {
                    Some(inner) => Node::Wrapped(Box::new(inner)),
                    None => Node::String { major, bytes },
                });
            }
            4 => value,
            5 => value.checked_mul(2)?,
            6 => 1,
            _ => return Some(Node::Number { major, value }),
        };
        if depth >= MAX_DEPTH || count > self.rest.len() as u64 {
            return None;
        }
        let items = (0..count).map(|_| self.node(depth + 1)).collect::<Option<_>>()?;
        Some(Node::List { major, value, items })
    }
}

/// Parses `bytes` as one list without trailing data.
fn parse_list(bytes: &[u8], depth: usize) -> Option<Node> {
    let mut cursor = Cursor { rest: bytes };
    let node = cursor.node(depth)?;
    (cursor.rest.is_empty() && matches!(node, Node::List { .. })).then_some(node)
}

/// Parses `bytes`, if they are exactly one array, map or tag.
pub(crate) fn parse(bytes: &[u8]) -> Option<Node> {
    parse_list(bytes, 0)
}

/// Returns copies of `bytes` in which one array or map declares an entry less than it has. Decoders with optional
/// fields tend to overlook that, and random mutations rarely produce it alone.
pub(crate) fn with_short_lengths(bytes: &[u8]) -> Vec<Vec<u8>> {
    let Some(tree) = parse(bytes) else { return Vec::new() };
    let understate = |index| {
        let mut tree = tree.clone();
        let node = tree.nth(index)?;
        let Node::List { major: 4 | 5, value, .. } = *node else { return None };
        node.apply(&Edit::Value(value.checked_sub(1)?));
        Some(tree.to_bytes())
    };
    (0..tree.count().min(MAX_UNDERSTATED_ITEMS)).filter_map(understate).collect()
}

fn write_head(major: u8, value: u64, out: &mut Vec<u8>) {
    let wide = value.to_be_bytes();
    let (info, width) = match value {
        0..=23 => (value as u8, 0),
        24..=0xff => (24, 1),
        0x100..=0xffff => (25, 2),
        0x1_0000..=0xffff_ffff => (26, 4),
        _ => (27, 8),
    };
    out.push(major << 5 | info);
    out.extend(wide.iter().skip(8 - width));
}

impl Node {
    /// Encodes the tree.
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.write(&mut out);
        out
    }

    fn write(&self, out: &mut Vec<u8>) {
        match self {
            Self::Number { major, value } => write_head(*major, *value, out),
            Self::String { major, bytes } => {
                write_head(*major, bytes.len() as u64, out);
                out.extend_from_slice(bytes);
            }
            Self::Wrapped(inner) => {
                let bytes = inner.to_bytes();
                write_head(2, bytes.len() as u64, out);
                out.extend_from_slice(&bytes);
            }
            Self::List { major, value, items } => {
                let count = match major {
                    4 => items.len() as u64,
                    5 => items.len().div_ceil(2) as u64,
                    _ => *value,
                };
                write_head(*major, count, out);
                items.iter().for_each(|item| item.write(out));
            }
            Self::Raw(bytes) => out.extend_from_slice(bytes),
        }
    }

    /// Returns the number of items in the tree, including this one.
    pub(crate) fn count(&self) -> usize {
        1 + match self {
            Self::Wrapped(inner) => inner.count(),
            Self::List { items, .. } => items.iter().map(Self::count).sum(),
            _ => 0,
        }
    }

    /// Returns the item at this index, in encoding order.
    pub(crate) fn nth(&mut self, index: usize) -> Option<&mut Self> {
        if index == 0 {
            return Some(self);
        }
        let mut index = index - 1;
        let items = match self {
            Self::Wrapped(inner) => return inner.nth(index),
            Self::List { items, .. } => items,
            _ => return None,
        };
        for item in items {
            let count = item.count();
            if index < count {
                return item.nth(index);
            }
            index -= count;
        }
        None
    }

    /// Returns the item's major type, and the bytes after its head.
    fn split(&self) -> (u8, Vec<u8>) {
        let bytes = self.to_bytes();
        let first = bytes.first().copied().unwrap_or_default();
        let width = match first & 31 {
            info @ 24..=27 => 1 << (info - 24),
            _ => 0,
        };
        (first >> 5, bytes.get(1 + width..).unwrap_or_default().to_vec())
    }

    /// Mutates this item.
    pub(crate) fn apply(&mut self, edit: &Edit) {
        match (edit, &mut *self) {
            (Edit::Value(new), Self::Number { value, .. }) => *value = *new,
            (Edit::Value(new), _) => {
                let (major, content) = self.split();
                let mut bytes = Vec::new();
                write_head(major, *new, &mut bytes);
                *self = Self::Raw([bytes, content].concat());
            }
            (Edit::LongHead, _) => {
                let length = match &*self {
                    Self::Number { value, .. } => *value,
                    Self::List { major: 5, items, .. } => items.len() as u64 / 2,
                    Self::List { items, .. } => items.len() as u64,
                    Self::String { bytes, .. } => bytes.len() as u64,
                    other => other.split().1.len() as u64,
                };
                let (major, content) = self.split();
                *self = Self::Raw([&[major << 5 | 27], &length.to_be_bytes()[..], &content].concat());
            }
            (Edit::Indefinite, _) => {
                let (major, content) = self.split();
                *self = Self::Raw([&[major << 5 | 31], &content[..], &[0xff]].concat());
            }
            (Edit::Major(major), Self::Number { major: old, .. } | Self::String { major: old, .. }) => {
                *old = major % 8;
            }
            (Edit::Major(major), _) => {
                let (_, content) = self.split();
                let mut bytes = Vec::new();
                write_head(major % 8, content.len() as u64, &mut bytes);
                *self = Self::Raw([bytes, content].concat());
            }
            (Edit::Resize(length), Self::String { bytes, .. }) => bytes.resize(*length, b'a'),
            (Edit::Resize(length), Self::List { items, .. }) => {
                if let Some(last) = items.last().cloned() {
                    items.resize((*length).min(4096), last);
                }
            }
            (Edit::Duplicate(index), Self::List { items, .. }) => {
                if let Some(item) = items.get(*index % items.len().max(1)).cloned() {
                    items.insert(*index % items.len(), item);
                }
            }
            (Edit::Remove(index), Self::List { items, .. }) if !items.is_empty() => {
                drop(items.remove(*index % items.len()));
            }
            (Edit::MoveToFront(index), Self::List { items, .. }) if !items.is_empty() => {
                let item = items.remove(*index % items.len());
                items.insert(0, item);
            }
            (Edit::Nest(levels), _) => {
                *self = Self::Raw([vec![0x81; *levels], self.to_bytes()].concat());
            }
            (Edit::Replace(bytes), _) => *self = Self::Raw(bytes.clone()),
            _ => {}
        }
    }
}
