//! Generates the vectors for chains under a name-constrained CA.

use rcgen::{CertificateParams, CidrSubnet, GeneralSubtree, NameConstraints, SanType};

use crate::make::{Authority, Outcome, Vectors, custom};
use Constraint::{Excludes, Permits};

const VIOLATED: &str = "\"CN=Root\": NameConstraintViolation";

/// A constraint on DNS names, the name that Alice has beside her address, and why her chain is refused, if it is.
struct Case(&'static str, &'static str, Constraint, &'static str, &'static str);

enum Constraint {
    Permits(&'static str),
    Excludes(&'static str),
}

const CASES: &[Case] = &[
    Case("dns-itself", "A constraint covers the name itself.", Permits("example.org"), "EXAMPLE.org", ""),
    Case("dns-below", "It covers subdomains.", Permits("example.org"), "a.example.org", ""),
    Case("dns-longer", "It covers whole labels.", Permits("example.org"), "anexample.org", VIOLATED),
    Case("dns-dot-below", "With a dot it covers subdomains.", Permits(".example.org"), "a.example.org", ""),
    Case("dns-dot-itself", "And not the name itself.", Permits(".example.org"), "example.org", VIOLATED),
    Case("dns-dot-excludes", "Nor where it excludes.", Excludes(".example.org"), "example.org", ""),
    Case(
        "dns-excluded",
        "A subdomain of an excluded name.",
        Excludes("example.org"),
        "a.example.org",
        VIOLATED,
    ),
    Case("dns-all-excluded", "An empty constraint covers all.", Excludes(""), "example.org", VIOLATED),
    Case("wildcard-below", "A wildcard is a label.", Permits("example.org"), "*.example.org", ""),
    Case("wildcard-permitted", "It could be another.", Permits("a.example.org"), "*.example.org", VIOLATED),
    Case("wildcard-excluded", "It could be this one.", Excludes("a.example.org"), "*.example.org", VIOLATED),
    Case("wildcard-deeper", "It is one label, not two.", Excludes("b.a.example.org"), "*.example.org", ""),
    Case(
        "wildcard-wide",
        "Two labels must follow it, also in a name that is not excluded.",
        Excludes("example.com"),
        "*.org",
        "\"CN=Root\": MalformedDnsIdentifier",
    ),
];

pub(crate) fn constrained(to: &mut Vectors, root: &Authority) -> Outcome<()> {
    for Case(name, meaning, constraint, dns, error) in CASES {
        let of = |name: &str| vec![GeneralSubtree::DnsName(name.into())];
        let (permitted_subtrees, excluded_subtrees) = match constraint {
            Permits(name) => (of(name), vec![]),
            Excludes(name) => (vec![], of(name)),
        };
        let constraints = NameConstraints { permitted_subtrees, excluded_subtrees };
        let below = root.below("Below", 2, |below| below.name_constraints = Some(constraints))?;
        let alice = named(&below, SanType::DnsName((*dns).try_into()?))?;
        to.chain(name, meaning, &[&alice, &below.der], &[&root.der], error);
    }
    let range = |address, mask| vec![GeneralSubtree::IpAddress(CidrSubnet::V4(address, mask))];
    let documentation = || range([192, 0, 2, 0], [255, 255, 255, 0]);
    let permits = NameConstraints { permitted_subtrees: documentation(), excluded_subtrees: vec![] };
    let excluding = |excluded_subtrees| NameConstraints { permitted_subtrees: vec![], excluded_subtrees };
    let excludes = excluding(documentation());
    let differs = excluding(range([10, 0, 2, 0], [255, 0, 255, 0]));
    let same = excluding(range([192, 0, 3, 0], [255, 0, 255, 0]));
    let behind = "A mask with a gap behind the first byte that differs: it is not read so far.";
    let before = "A mask with a gap before a byte that differs.";
    let no_mask = "\"CN=Root\": InvalidNetworkMaskConstraint";
    for (name, meaning, constraints, address, error) in [
        ("ip-permitted", "A constraint covers a range of addresses.", &permits, "192.0.2.7", ""),
        ("ip-outside", "It covers no others.", &permits, "192.0.3.7", VIOLATED),
        ("ip-other-version", "Nor any of the other version.", &permits, "2001:db8::7", VIOLATED),
        ("ip-excluded", "An address in an excluded range.", &excludes, "192.0.2.7", VIOLATED),
        ("ip-mask-with-a-gap-behind-a-difference", behind, &differs, "192.0.2.7", ""),
        ("ip-mask-with-a-gap", before, &same, "192.0.2.7", no_mask),
    ] {
        let below = root.below("Below", 2, |below| below.name_constraints = Some(constraints.clone()))?;
        let alice = named(&below, SanType::IpAddress(address.parse()?))?;
        to.chain(name, meaning, &[&alice, &below.der], &[&root.der], error);
    }
    // It permits URIs at example.org.
    let constraints = custom(&[2, 5, 29, 30], true, "3011a00f300d860b6578616d706c652e6f7267")?;
    let below = root.below("Below", 2, |below| below.custom_extensions = vec![constraints])?;
    let meaning = "Constraints on URIs don't matter to who has none.";
    to.chain("uri-none", meaning, &[&below.alice(|_| {})?, &below.der], &[&root.der], "");
    let alice = named(&below, SanType::URI("https://example.org/".try_into()?))?;
    let meaning = "They are not evaluated, so who has one is refused.";
    to.chain("uri-constrained", meaning, &[&alice, &below.der], &[&root.der], VIOLATED);
    Ok(())
}

/// Alice's certificate with another name beside her address.
fn named(issuer: &Authority, name: SanType) -> Outcome<Vec<u8>> {
    issuer.alice(|alice: &mut CertificateParams| alice.subject_alt_names.push(name))
}
