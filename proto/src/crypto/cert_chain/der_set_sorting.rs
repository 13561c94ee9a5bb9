//! Sorts the values of each SET into DER's order.
//!
//! CAs write the attributes of a name in any order. x509-cert uses insertion sort, which takes milliseconds for
//! hundreds of attributes in reverse order, and almost no time for sorted ones. So they are sorted first. Rejecting
//! unsorted names would invalidate existing proofs.

use std::iter;

use super::der_length_check::{CONSTRUCTED, parse_header};

const SET: u8 = 0x31;

/// Returns `der`, whose lengths must have been checked, with the elements of each SET sorted. Values nested inside
/// those elements are unchanged.
pub(super) fn sort(der: &[u8]) -> Vec<u8> {
    let mut sorted = Vec::with_capacity(der.len());
    for (header, content) in values(der) {
        sorted.extend(header);
        match header.first() {
            Some(&SET) => {
                let mut set: Vec<_> = values(content).collect();
                set.sort_unstable();
                sorted.extend(set.into_iter().flat_map(|(header, content)| header.iter().chain(content)));
            }
            Some(tag) if tag & CONSTRUCTED != 0 => sorted.extend(sort(content)),
            _ => sorted.extend(content),
        }
    }
    sorted
}

/// Each value's tag and length, and its content.
fn values(mut der: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
    iter::from_fn(move || {
        let (length, header_length) = parse_header(der)?;
        let (header, rest) = der.split_at_checked(header_length)?;
        let (content, rest) = rest.split_at_checked(usize::try_from(length).ok()?)?;
        der = rest;
        Some((header, content))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_elements_of_sets_are_sorted() {
        let (a, b, set) = ([0x0c, 1, b'a'], [0x0c, 2, b'b', b'b'], [SET, 7]);
        let sequence_with = |set: &[&[u8]]| [&[0x30, 16][..], &b, &a, &set.concat()].concat();
        assert_eq!(sort(&sequence_with(&[&set, &b, &a])), sequence_with(&[&set, &a, &b]));
        assert_eq!(sort(&sequence_with(&[&set, &a, &b])), sequence_with(&[&set, &a, &b]));
    }
}
