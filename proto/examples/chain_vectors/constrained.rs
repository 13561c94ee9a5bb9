//! Generates the vectors for chains under a name-constrained CA.

use rcgen::{CertificateParams, CidrSubnet, GeneralSubtree, NameConstraints, SanType};

use crate::make::{Authority, Outcome, Vectors, raw_extension};
use Constraint::{Excludes, Permits};

const CONSTRAINT_VIOLATION: &str = "\"CN=Root\": NameConstraintViolation";

/// A vector's name and meaning, the CA's DNS constraint, Alice's DNS name, and the expected error (empty if valid).
struct Case(&'static str, &'static str, Constraint, &'static str, &'static str);

pub(crate) enum Constraint {
    Permits(&'static str),
    Excludes(&'static str),
}

const CASES: &[Case] = &[
    Case("dns-itself", "A constraint covers the name itself.", Permits("example.org"), "EXAMPLE.org", ""),
    Case("dns-below", "It covers subdomains.", Permits("example.org"), "a.example.org", ""),
    Case(
        "dns-longer",
        "It covers whole labels.",
        Permits("example.org"),
        "anexample.org",
        CONSTRAINT_VIOLATION,
    ),
    Case("dns-dot-below", "With a dot it covers subdomains.", Permits(".example.org"), "a.example.org", ""),
    Case(
        "dns-dot-itself",
        "And not the name itself.",
        Permits(".example.org"),
        "example.org",
        CONSTRAINT_VIOLATION,
    ),
    Case("dns-dot-excludes", "Nor where it excludes.", Excludes(".example.org"), "example.org", ""),
    Case(
        "dns-excluded",
        "A subdomain of an excluded name.",
        Excludes("example.org"),
        "a.example.org",
        CONSTRAINT_VIOLATION,
    ),
    Case(
        "dns-all-excluded",
        "An empty constraint covers all.",
        Excludes(""),
        "example.org",
        CONSTRAINT_VIOLATION,
    ),
    Case("wildcard-below", "A wildcard is a label.", Permits("example.org"), "*.example.org", ""),
    Case(
        "wildcard-permitted",
        "It could be another.",
        Permits("a.example.org"),
        "*.example.org",
        CONSTRAINT_VIOLATION,
    ),
    Case(
        "wildcard-excluded",
        "It could be this one.",
        Excludes("a.example.org"),
        "*.example.org",
        CONSTRAINT_VIOLATION,
    ),
    Case("wildcard-deeper", "It is one label, not two.", Excludes("b.a.example.org"), "*.example.org", ""),
    Case(
        "wildcard-wide",
        "Two labels must follow it, also in a name that is not excluded.",
        Excludes("example.com"),
        "*.org",
        "\"CN=Root\": MalformedDnsIdentifier",
    ),
];

pub(crate) fn add_name_constraints(vectors: &mut Vectors, root: &Authority) -> Outcome<()> {
    for Case(name, meaning, constraint, dns, error) in CASES {
        let subtrees = |name: &str| vec![GeneralSubtree::DnsName(name.into())];
        let (permitted_subtrees, excluded_subtrees) = match constraint {
            Permits(name) => (subtrees(name), vec![]),
            Excludes(name) => (vec![], subtrees(name)),
        };
        let constraints = NameConstraints { permitted_subtrees, excluded_subtrees };
        let sub_ca = root.sub_ca("Below", 2, |params| params.name_constraints = Some(constraints))?;
        let alice = alice_with_name(&sub_ca, SanType::DnsName((*dns).try_into()?))?;
        vectors.chain(name, meaning, &[&alice, &sub_ca.der], &[&root.der], error);
    }
    let range = |address, mask| vec![GeneralSubtree::IpAddress(CidrSubnet::V4(address, mask))];
    let documentation = || range([192, 0, 2, 0], [255, 255, 255, 0]);
    let permits = NameConstraints { permitted_subtrees: documentation(), excluded_subtrees: vec![] };
    let excluding = |excluded_subtrees| NameConstraints { permitted_subtrees: vec![], excluded_subtrees };
    let excludes = excluding(documentation());
    let gap_after_difference = excluding(range([10, 0, 2, 0], [255, 0, 255, 0]));
    let gap_before_difference = excluding(range([192, 0, 3, 0], [255, 0, 255, 0]));
    let after_meaning = "A mask with a gap behind the first byte that differs: it is not read so far.";
    let before_meaning = "A mask with a gap before a byte that differs.";
    let mask_error = "\"CN=Root\": InvalidNetworkMaskConstraint";
    for (name, meaning, constraints, address, error) in [
        ("ip-permitted", "A constraint covers a range of addresses.", &permits, "192.0.2.7", ""),
        ("ip-outside", "It covers no others.", &permits, "192.0.3.7", CONSTRAINT_VIOLATION),
        ("ip-other-version", "Nor any of the other version.", &permits, "2001:db8::7", CONSTRAINT_VIOLATION),
        ("ip-excluded", "An address in an excluded range.", &excludes, "192.0.2.7", CONSTRAINT_VIOLATION),
        ("ip-mask-with-a-gap-behind-a-difference", after_meaning, &gap_after_difference, "192.0.2.7", ""),
        ("ip-mask-with-a-gap", before_meaning, &gap_before_difference, "192.0.2.7", mask_error),
    ] {
        let sub_ca = root.sub_ca("Below", 2, |params| params.name_constraints = Some(constraints.clone()))?;
        let alice = alice_with_name(&sub_ca, SanType::IpAddress(address.parse()?))?;
        vectors.chain(name, meaning, &[&alice, &sub_ca.der], &[&root.der], error);
    }
    // The constraint permits URIs at example.org.
    let constraints = raw_extension(&[2, 5, 29, 30], true, "3011a00f300d860b6578616d706c652e6f7267")?;
    let sub_ca = root.sub_ca("Below", 2, |params| params.custom_extensions = vec![constraints])?;
    let meaning = "Constraints on URIs don't matter to who has none.";
    vectors.chain("uri-none", meaning, &[&sub_ca.alice(|_| {})?, &sub_ca.der], &[&root.der], "");
    let alice = alice_with_name(&sub_ca, SanType::URI("https://example.org/".try_into()?))?;
    let meaning = "They are not evaluated, so who has one is refused.";
    vectors.chain("uri-constrained", meaning, &[&alice, &sub_ca.der], &[&root.der], CONSTRAINT_VIOLATION);
    Ok(())
}

/// Alice's certificate with an additional subject alternative name.
fn alice_with_name(issuer: &Authority, name: SanType) -> Outcome<Vec<u8>> {
    issuer.alice(|alice: &mut CertificateParams| alice.subject_alt_names.push(name))
}
