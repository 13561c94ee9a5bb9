//! Matches an address against a list of networks, as in Postfix's `mynetworks` and OpenDKIM's `InternalHosts`.

use std::net::IpAddr;

/// Whether the list has the address. `None` if that depends on a host name, a lookup table or an exclusion.
pub(super) fn contains(networks: &[&str], address: IpAddr) -> Option<bool> {
    let matches: Vec<Option<bool>> = networks.iter().map(|network| is_in(network, address)).collect();
    let excludes = |network: &&str| {
        network.strip_prefix('!').is_some_and(|network| is_in(network, address) != Some(false))
    };
    if networks.iter().any(excludes) {
        None
    } else if matches.contains(&Some(true)) {
        Some(true)
    } else {
        (!matches.contains(&None)).then_some(false)
    }
}

fn is_in(network: &str, address: IpAddr) -> Option<bool> {
    if network == "localhost" {
        return Some(address.is_loopback());
    }
    let (base, length) =
        network.split_once('/').map_or((network, None), |(base, length)| (base, Some(length)));
    let (differences, bits): (u128, u32) = match (base.trim_matches(['[', ']']).parse().ok()?, address) {
        (IpAddr::V4(base), IpAddr::V4(address)) => ((base.to_bits() ^ address.to_bits()).into(), 32),
        (IpAddr::V6(base), IpAddr::V6(address)) => (base.to_bits() ^ address.to_bits(), 128),
        _ => return Some(false),
    };
    let length = length.map_or(Ok(bits), str::parse).ok()?;
    Some(differences.checked_shr(bits.checked_sub(length)?).unwrap_or(0) == 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefixes_match_and_names_are_undecided() {
        for (networks, address, expected) in [
            ("127.0.0.0/8 192.0.2.0/30", "192.0.2.3", Some(true)),
            ("localhost 192.0.2.0/30 [::]/0", "192.0.2.4", Some(false)),
            ("[2001:db8::]/32", "2001:db8::1", Some(true)),
            ("::/0", "2001:db8::1", Some(true)),
            ("hash:/etc/postfix/networks 192.0.2.1", "192.0.2.1", Some(true)),
            ("gateway.example.org", "192.0.2.1", None),
            ("!192.0.2.1 192.0.2.0/24", "192.0.2.1", None),
            ("192.0.2.0/33", "192.0.2.1", None),
        ] {
            let list: Vec<&str> = networks.split(' ').collect();
            assert_eq!(contains(&list, address.parse().unwrap()), expected, "{networks}");
        }
    }
}
