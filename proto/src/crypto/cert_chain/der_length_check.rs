//! Checks that no DER length exceeds the input.
//!
//! x509-cert allocates memory for a value before it checks whether the value is there, up to 256 MiB for a certificate
//! of a few bytes. So lengths are checked first.

/// More levels than any certificate needs.
const MAX_DEPTH: usize = 24;

/// The tag bit that marks a constructed value, whose content consists of further values.
const CONSTRUCTED: u8 = 0x20;

/// What is wrong with a length.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Error {
    /// The length is missing, or is not valid DER.
    #[error("the DER value at byte {at} has no valid length")]
    NoLength { at: usize },
    /// The value is longer than its container.
    #[error("the DER value at byte {at} has length {length}, but only {rest} bytes are left")]
    TooLong { at: usize, length: u64, rest: usize },
    /// Values are nested too deeply.
    #[error("the DER value at byte {at} is nested more than {MAX_DEPTH} levels deep")]
    TooDeep { at: usize },
}

/// Checks all values in `der` recursively. `start` is the offset of `der`, for errors.
pub(super) fn check(der: &[u8], start: usize, depth: usize) -> Result<(), Error> {
    let mut rest = der;
    while let Some(tag) = rest.first().copied() {
        let offset = start + der.len() - rest.len();
        if depth > MAX_DEPTH {
            return Err(Error::TooDeep { at: offset });
        }
        let (length, header_length) = parse_header(rest).ok_or(Error::NoLength { at: offset })?;
        let content = rest.get(header_length..).unwrap_or_default();
        let too_long = Error::TooLong { at: offset, length, rest: content.len() };
        let end = usize::try_from(length).map_err(|_| too_long)?;
        let (value, following) = content.split_at_checked(end).ok_or(too_long)?;
        if tag & CONSTRUCTED != 0 {
            check(value, offset + header_length, depth + 1)?;
        }
        rest = following;
    }
    Ok(())
}

/// The length of the value that begins here, and that of its tag and length together (X.690 §8.1.2, §8.1.3).
fn parse_header(bytes: &[u8]) -> Option<(u64, usize)> {
    let (first, mut rest) = bytes.split_first()?;
    let mut header_length = 1;
    if first & 0x1f == 0x1f {
        // A tag of more than one byte: the last has its highest bit clear.
        let extra_tag_bytes = rest.iter().position(|byte| byte & 0x80 == 0)? + 1;
        rest = rest.get(extra_tag_bytes..)?;
        header_length += extra_tag_bytes;
    }
    let (first, rest) = rest.split_first()?;
    match first {
        0..=0x7f => Some((u64::from(*first), header_length + 1)),
        0x81..=0x84 => {
            let count = usize::from(first & 0x7f);
            let length = rest.get(..count)?.iter().fold(0_u64, |length, byte| length << 8 | u64::from(*byte));
            Some((length, header_length + 1 + count))
        }
        // The length is indefinite, or has more than four bytes.
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_length_beyond_the_end_is_found_wherever_it_is() {
        assert_eq!(check(&[0x30, 3, 0x02, 1, 7], 0, 0), Ok(()));
        assert_eq!(check(&[], 0, 0), Ok(()));
        let too_long = |at, length, rest| Err(Error::TooLong { at, length, rest });
        assert_eq!(check(&[0x30, 4, 0x02, 1, 7], 0, 0), too_long(0, 4, 3));
        assert_eq!(check(&[0x30, 3, 0x02, 2, 7], 0, 0), too_long(2, 2, 1));
        assert_eq!(check(&[0x30, 6, 0x0c, 0x84, 0xff, 0xff, 0xff, 0xff], 0, 0), too_long(2, 0xffff_ffff, 0));
        assert_eq!(check(&[0xbf, 0x81, 0x01, 2, 0x04, 9], 10, 0), too_long(14, 9, 0));
        for malformed in
            [&[0x30][..], &[0x30, 0x80], &[0x30, 0x85, 0, 0, 0, 0, 1], &[0x1f, 0x80], &[0x30, 0x82, 1]]
        {
            assert_eq!(check(malformed, 0, 0), Err(Error::NoLength { at: 0 }), "{malformed:?}");
        }
    }

    #[test]
    fn nesting_depth_is_limited() {
        let nested = |levels: usize| {
            (0..levels).fold(vec![], |inner, _| [&[0x30, inner.len() as u8], &inner[..]].concat())
        };
        assert_eq!(check(&nested(MAX_DEPTH + 1), 0, 0), Ok(()));
        assert_eq!(check(&nested(MAX_DEPTH + 2), 0, 0), Err(Error::TooDeep { at: 2 * (MAX_DEPTH + 1) }));
    }
}
