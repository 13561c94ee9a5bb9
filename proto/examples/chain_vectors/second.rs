//! Generates the vectors for the certificate features that feature level 2 supports and level 1 rejects.

use rcgen::{
    CertificateParams, DistinguishedName, DnType, DnValue, ExtendedKeyUsagePurpose as Purpose,
    GeneralSubtree, NameConstraints, SanType,
};

use crate::constrained::Constraint::{self, Excludes, Permits};
use crate::make::{ALICE, Authority, NOW, Outcome, Vectors, base_parameters, key, raw_extension};

const CONSTRAINT_VIOLATION: &str = "NameConstraintViolation";

/// A vector's name and meaning, the CA's address constraint, Alice's addresses, and the expected error (empty if
/// valid).
struct Case(&'static str, &'static str, Constraint, &'static [&'static str], &'static str);

const ONLY_ALICE: &[&str] = &[ALICE];
const WITH_SUBDOMAIN: &[&str] = &[ALICE, "alice@mail.example.org"];

const CASES: &[Case] = &[
    Case("host", "A host covers all mailboxes there.", Permits("example.org"), ONLY_ALICE, ""),
    Case("host-upper-case", "In any case.", Permits("EXAMPLE.org"), &["Alice@Example.ORG"], ""),
    Case("host-with-at", "Some authorities write a host so.", Permits("@example.org"), ONLY_ALICE, ""),
    Case("host-other", "Another host.", Permits("example.com"), ONLY_ALICE, CONSTRAINT_VIOLATION),
    Case("host-longer", "A host is whole.", Permits("ample.org"), ONLY_ALICE, CONSTRAINT_VIOLATION),
    Case(
        "host-below",
        "A host does not cover those below it.",
        Permits("example.org"),
        WITH_SUBDOMAIN,
        CONSTRAINT_VIOLATION,
    ),
    Case("dot-below", "With a dot it covers those below it.", Permits(".org"), WITH_SUBDOMAIN, ""),
    Case("dot-itself", "And not the host itself.", Permits(".example.org"), ONLY_ALICE, CONSTRAINT_VIOLATION),
    Case("mailbox", "A whole address covers itself.", Permits("alice@example.org"), ONLY_ALICE, ""),
    Case("mailbox-upper-case", "In any case.", Permits("ALICE@example.org"), ONLY_ALICE, ""),
    Case("mailbox-other", "And no other.", Permits("bob@example.org"), ONLY_ALICE, CONSTRAINT_VIOLATION),
    Case("all", "An empty constraint covers all.", Permits(""), ONLY_ALICE, ""),
    Case(
        "each-address",
        "All addresses count, also those that nobody asked for.",
        Permits("example.org"),
        &[ALICE, "alice@example.com"],
        CONSTRAINT_VIOLATION,
    ),
    Case("host-excluded", "An excluded host.", Excludes("Example.org"), ONLY_ALICE, CONSTRAINT_VIOLATION),
    Case("other-excluded", "Another host is excluded.", Excludes("example.com"), ONLY_ALICE, ""),
    Case("dot-excluded", "An excluded domain.", Excludes(".org"), ONLY_ALICE, CONSTRAINT_VIOLATION),
    Case("dot-itself-excluded", "With a dot it leaves the host.", Excludes(".example.org"), ONLY_ALICE, ""),
    Case(
        "mailbox-excluded",
        "An excluded address.",
        Excludes("Alice@example.org"),
        ONLY_ALICE,
        CONSTRAINT_VIOLATION,
    ),
    Case("all-excluded", "All are excluded.", Excludes(""), ONLY_ALICE, CONSTRAINT_VIOLATION),
    Case(
        "no-address",
        "What is no address is within no host.",
        Permits("alice"),
        &[ALICE, "alice"],
        CONSTRAINT_VIOLATION,
    ),
    Case(
        "no-address-excluded",
        "Nor outside.",
        Excludes("example.com"),
        &[ALICE, "alice"],
        CONSTRAINT_VIOLATION,
    ),
];

pub(crate) fn add_level_2_chains(vectors: &mut Vectors, root: &Authority) -> Outcome<()> {
    add_key_usages(vectors, root)?;
    add_addresses(vectors, root)?;
    add_address_constraints(vectors, root)?;
    add_directory_constraints(vectors, root)?;
    add_unusual_values(vectors, root)
}

fn add_key_usages(vectors: &mut Vectors, root: &Authority) -> Outcome<()> {
    let anchors: &[&[u8]] = &[&root.der];
    let no_usage = root.alice(|alice| alice.key_usages.clear())?;
    vectors.chain("no-usage", "A key without KeyUsage is for everything.", &[&no_usage], anchors, "");
    let any = root.alice(|alice| alice.extended_key_usages = vec![Purpose::Any])?;
    vectors.chain("any-purpose", "anyExtendedKeyUsage is enough.", &[&any], anchors, "");
    let sub_ca = root.sub_ca("Below", 2, |params| params.extended_key_usages = vec![Purpose::Any])?;
    let meaning = "Also in an authority's certificate.";
    vectors.chain("issuer-any-purpose", meaning, &[&sub_ca.alice(|_| {})?, &sub_ca.der], anchors, "");
    Ok(())
}

fn add_addresses(vectors: &mut Vectors, root: &Authority) -> Outcome<()> {
    let anchors: &[&[u8]] = &[&root.der];
    let alice = root.alice(|_| {})?;
    let meaning = "Case does not count in what is before the @.";
    vectors.chain_at("address-upper-case", meaning, &[&alice], anchors, ("Alice@example.org", NOW), "");
    let upper = root.alice(|alice| alice.subject_alt_names = mailboxes(&["ALICE@Example.ORG"]))?;
    vectors.chain("certificate-upper-case", "Nor behind it.", &[&upper], anchors, "");
    let error = "the certificate is for [\"alice@example.org\"], not for";
    for (name, other) in
        [("dot", "alice@example.org."), ("tag", "alice+a@example.org"), ("dots", "a.lice@example.org")]
    {
        let name = format!("address-with-{name}");
        vectors.chain_at(&name, "All else in an address counts.", &[&alice], anchors, (other, NOW), error);
    }
    // RFC 9598 §3: SmtpUTF8Mailbox is only for addresses that are not ASCII.
    let other = SanType::OtherName((vec![1, 3, 6, 1, 5, 5, 7, 8, 9], ALICE.into()));
    let other = root.alice(|alice| alice.subject_alt_names = vec![other])?;
    let meaning = "A SmtpUTF8Mailbox is never an address in ASCII.";
    vectors.chain("address-as-other-name", meaning, &[&other], anchors, "the certificate is for [], not for");
    Ok(())
}

fn add_address_constraints(vectors: &mut Vectors, root: &Authority) -> Outcome<()> {
    for Case(name, meaning, constraint, addresses, error) in CASES {
        let subtrees = |name: &str| vec![GeneralSubtree::Rfc822Name(name.into())];
        let constraints = match constraint {
            Permits(name) => permitting(subtrees(name)),
            Excludes(name) => excluding(subtrees(name)),
        };
        let sub_ca = root.sub_ca("Below", 2, |params| params.name_constraints = Some(constraints))?;
        let alice = sub_ca.alice(|alice| alice.subject_alt_names = mailboxes(addresses))?;
        vectors.chain(&format!("mail-{name}"), meaning, &[&alice, &sub_ca.der], &[&root.der], error);
    }
    let permit_host = |name: &str| Some(permitting(vec![GeneralSubtree::Rfc822Name(name.into())]));
    let bound =
        Authority::root("Bound", key(5)?, |bound| bound.name_constraints = permit_host("example.com"))?;
    let alice = bound.alice(|_| {})?;
    vectors.chain(
        "mail-anchor",
        "An anchor's constraints count.",
        &[&alice],
        &[&bound.der],
        CONSTRAINT_VIOLATION,
    );
    let above = root.sub_ca("Above", 2, |above| above.name_constraints = permit_host("example.com"))?;
    let sub_ca = above.sub_ca("Below", 3, |params| params.name_constraints = permit_host("example.org"))?;
    let chain: [&[u8]; 3] = [&sub_ca.alice(|_| {})?, &sub_ca.der, &above.der];
    vectors.chain(
        "mail-above",
        "Those of all authorities above count.",
        &chain,
        &[&root.der],
        CONSTRAINT_VIOLATION,
    );
    let above = root.sub_ca("Above", 2, |above| above.name_constraints = permit_host("example.org"))?;
    let sub_ca =
        above.sub_ca("Below", 3, |params| params.subject_alt_names = mailboxes(&["ca@example.com"]))?;
    let chain: [&[u8]; 3] = [&sub_ca.alice(|_| {})?, &sub_ca.der, &above.der];
    vectors.chain(
        "mail-of-authority",
        "An authority's addresses count, too.",
        &chain,
        &[&root.der],
        CONSTRAINT_VIOLATION,
    );
    Ok(())
}

fn add_directory_constraints(vectors: &mut Vectors, root: &Authority) -> Outcome<()> {
    let company = |name: DnValue| {
        let mut company = DistinguishedName::new();
        company.push(DnType::OrganizationName, name);
        company
    };
    let acme = || vec![GeneralSubtree::DirectoryName(company("Acme".into()))];
    let printable = || Outcome::Ok(DnValue::PrintableString("ACME".try_into()?));
    let (permits, excludes) = (permitting(acme()), excluding(acme()));
    let all = permitting(vec![GeneralSubtree::DirectoryName(DistinguishedName::new())]);
    let in_acme = |name: DnValue| {
        let mut subject = company(name);
        subject.push(DnType::CommonName, "Alice");
        subject
    };
    let (acme_subject, sales_subject) = (in_acme("Acme".into()), in_acme("Acme Sales".into()));
    let plain_subject = base_parameters("Alice", 2).distinguished_name;
    for (name, meaning, constraints, subject, error) in [
        ("itself", "A subject below a permitted name.", &permits, &acme_subject, ""),
        ("encoding", "Encoding and case of texts don't count.", &permits, &in_acme(printable()?), ""),
        ("longer", "A value is whole.", &permits, &sales_subject, CONSTRAINT_VIOLATION),
        ("other", "A subject elsewhere.", &permits, &plain_subject, CONSTRAINT_VIOLATION),
        ("empty", "An empty subject is no name.", &permits, &DistinguishedName::new(), ""),
        ("all", "An empty name covers all.", &all, &plain_subject, ""),
        ("excluded", "A subject below an excluded name.", &excludes, &acme_subject, CONSTRAINT_VIOLATION),
        ("not-excluded", "Another one.", &excludes, &sales_subject, ""),
    ] {
        let sub_ca = root.sub_ca("Below", 2, |params| params.name_constraints = Some(constraints.clone()))?;
        let alice = sub_ca.alice(|alice| alice.distinguished_name = subject.clone())?;
        vectors.chain(&format!("directory-{name}"), meaning, &[&alice, &sub_ca.der], &[&root.der], error);
    }
    // The constraint permits the user principal name "example.org".
    let constraints = raw_extension(
        &[2, 5, 29, 30],
        true,
        "3021a01f301da01b060a2b060104018237140203a00d0c0b6578616d706c652e6f7267",
    )?;
    let sub_ca = root.sub_ca("Below", 2, |params| params.custom_extensions = vec![constraints])?;
    let name = SanType::OtherName((vec![1, 3, 6, 1, 4, 1, 311, 20, 2, 3], ALICE.into()));
    let alice = sub_ca.alice(|alice| alice.subject_alt_names.push(name))?;
    let meaning = "They are not evaluated, so who has one is refused.";
    vectors.chain("other-constrained", meaning, &[&alice, &sub_ca.der], &[&root.der], CONSTRAINT_VIOLATION);
    Ok(())
}

/// Adds certificates with values that level 1 can't parse.
fn add_unusual_values(vectors: &mut Vectors, root: &Authority) -> Outcome<()> {
    let anchors: &[&[u8]] = &[&root.der];
    // Placeholder OIDs, as long as the ones that replace them.
    let (long, short) = ([&[1, 2][..], &[1; 19]].concat(), [1, 2, 1, 1, 1, 1, 1]);
    let long_bytes = format!("06142a{}", "01".repeat(19));
    let uuid = "06146983f09da7ebcfdee0c7a1a7b2c0948cc8f9d776";
    let with_extension = |oid: &[u64], is_critical| {
        let extension = raw_extension(oid, is_critical, "0500")?;
        root.alice(|alice| alice.custom_extensions = vec![extension])
    };
    let alice = root.sign_changed(&with_extension(&long, false)?, [&long_bytes, uuid])?;
    vectors.chain("uuid", "An extension under 2.25.UUID.", &[&alice], anchors, "");
    let alice = root.sign_changed(&with_extension(&long, true)?, [&long_bytes, uuid])?;
    let error = "certificate 0 is not supported: UnsupportedCriticalExtension";
    vectors.chain("uuid-critical", "A critical one is unknown.", &[&alice], anchors, error);
    let alice =
        root.sign_changed(&with_extension(&short, false)?, ["06062a0101010101", "06062a87ffffff7f"])?;
    vectors.chain("largest-part", "An extension under 1.2.2147483647.", &[&alice], anchors, "");
    let sixty_arcs = [&[1, 2][..], &[1; 60]].concat();
    vectors.chain(
        "sixty-parts",
        "An extension of 61 bytes.",
        &[&with_extension(&sixty_arcs, false)?],
        anchors,
        "",
    );
    let purposes = vec![Purpose::Other(long.clone()), Purpose::EmailProtection];
    let alice = root.alice(|alice| alice.extended_key_usages = purposes)?;
    let alice = root.sign_changed(&alice, [&long_bytes, uuid])?;
    vectors.chain("uuid-purpose", "A purpose under 2.25.UUID beside that for mail.", &[&alice], anchors, "");
    let attribute = |alice: &mut CertificateParams| {
        alice.distinguished_name.push(DnType::CustomDnType(long.clone()), "A");
    };
    let alice = root.sign_changed(&root.alice(attribute)?, [&long_bytes, uuid])?;
    vectors.chain("uuid-attribute", "An attribute under 2.25.UUID in the subject.", &[&alice], anchors, "");

    // "Alice" and "Root" as UniversalStrings, which are as long as what they replace.
    let utf32 = |text: &str| text.bytes().map(|byte| format!("000000{byte:02x}")).collect::<String>();
    let (alice, anchor) = ("01234567890123456789", "0123456789abcdef");
    let utf8_string = |text: &str| format!("0c{:02x}{}", text.len(), hex::encode(text));
    let replaced_alice = [utf8_string(alice), format!("1c14{}", utf32("Alice"))];
    let replaced_anchor = [utf8_string(anchor), format!("1c10{}", utf32("Root"))];
    let named = root.alice(|params| params.distinguished_name.push(DnType::CommonName, alice))?;
    let named = root.sign_changed(&named, replaced_alice.each_ref().map(String::as_str))?;
    vectors.chain("subject-universal", "A subject in a UniversalString.", &[&named], anchors, "");
    let wide_root = Authority::root(anchor, key(1)?, |_| {})?;
    let change = replaced_anchor.each_ref().map(String::as_str);
    let alice = wide_root.sign_changed(&wide_root.alice(|_| {})?, change)?;
    let anchor = wide_root.sign_changed(&wide_root.der, change)?;
    vectors.chain("issuer-universal", "An issuer in a UniversalString.", &[&alice], &[&anchor], "");
    Ok(())
}

pub(crate) fn add_level_2_anchors(vectors: &mut Vectors) -> Outcome<()> {
    let any = Authority::root("Any", key(3)?, |any| any.extended_key_usages = vec![Purpose::Any])?;
    vectors.anchor("any-purpose", "anyExtendedKeyUsage is enough.", &any.der, "");
    Ok(())
}

fn permitting(permitted_subtrees: Vec<GeneralSubtree>) -> NameConstraints {
    NameConstraints { permitted_subtrees, excluded_subtrees: vec![] }
}

fn excluding(excluded_subtrees: Vec<GeneralSubtree>) -> NameConstraints {
    NameConstraints { permitted_subtrees: vec![], excluded_subtrees }
}

fn mailboxes(addresses: &[&str]) -> Vec<SanType> {
    addresses.iter().flat_map(|address| (*address).try_into()).map(SanType::Rfc822Name).collect()
}
