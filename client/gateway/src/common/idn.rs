//! Internationalized domains in texts for people. Headers, JSON and evidence keep the ASCII form that was signed.

use unicode_security::{GeneralSecurityProfile as _, MixedScript as _, skeleton};

/// An address with its domain in Unicode, unless that could be mistaken for another domain (UTS #39).
pub(crate) fn display_address(address: &str) -> String {
    let decoded =
        address.rsplit_once('@').filter(|(_, domain)| domain.contains("xn--")).and_then(|(local, domain)| {
            let (unicode, result) = idna::domain_to_unicode(domain);
            let has_ascii_top_level = unicode.rsplit('.').next().is_some_and(str::is_ascii);
            let is_unambiguous = |label: &str| {
                // These two ligatures are ordinary letters.
                let imitates_ascii = skeleton(label).all(|letter| letter.is_ascii())
                    && !label.replace(['æ', 'œ'], "").is_ascii();
                label.is_single_script()
                    && label.chars().all(|letter| letter.identifier_allowed())
                    && !(imitates_ascii && has_ascii_top_level)
            };
            (result.is_ok() && unicode.split('.').all(is_unambiguous)).then(|| format!("{local}@{unicode}"))
        });
    decoded.unwrap_or_else(|| address.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unmistakable_domains_are_decoded() {
        let display = |typed| display_address(fairpost::internal::address::read(typed).unwrap().as_str());
        for typed in
            ["a@müller-2.example", "a@straße.example", "a@kjær.example", "a@пример.рф", "a@例え.example"]
        {
            assert_eq!(display(typed), typed);
        }
        for typed in
            ["a@p\u{430}ypäl.example", "a@\u{441}\u{43e}\u{43e}\u{440}.example", "a@ma\u{131}l.example"]
        {
            assert!(display(typed).starts_with("a@xn--"), "{typed}");
        }
    }
}
