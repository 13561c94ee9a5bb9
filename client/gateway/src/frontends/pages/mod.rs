//! What the pickup pages and the portal share.

pub(crate) mod browser_security;
pub(crate) mod idle_timeout;
pub(crate) mod one_time_codes;

use crate::common::i18n::LocalizedTexts;

/// A size for people: `640 kB`, `1.2 MB`.
pub(crate) fn size(bytes: u64, texts: &LocalizedTexts) -> String {
    let (tenths, point) = (bytes / 100_000, if texts.code() == "en" { '.' } else { ',' });
    match tenths {
        0..10 => format!("{} kB", bytes.div_ceil(1000)),
        10..100 => format!("{}{point}{} MB", tenths / 10, tenths % 10),
        _ => format!("{} MB", tenths / 10),
    }
}
