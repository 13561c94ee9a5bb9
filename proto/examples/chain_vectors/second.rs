//! Generates the vectors for the certificate features that feature level 2 supports and level 1 rejects.

use rcgen::{
    CertificateParams, DistinguishedName, DnType, DnValue, ExtendedKeyUsagePurpose as Purpose,
    GeneralSubtree, NameConstraints, SanType,
};

use crate::make::{ALICE, Authority, NOW, Outcome, Vectors, custom, key, named};
use Constraint::{Excludes, Permits};

const VIOLATED: &str = "NameConstraintViolation";

/// A constraint on mail addresses, the addresses in Alice's certificate, and why her chain is refused, if it is.
struct Case(&'static str, &'static str, Constraint, &'static [&'static str], &'static str);

enum Constraint {
    Permits(&'static str),
    Excludes(&'static str),
}

const HERS: &[&str] = &[ALICE];
const BELOW: &[&str] = &[ALICE, "alice@mail.example.org"];

const CASES: &[Case] = &[
    Case("host", "A host covers all mailboxes there.", Permits("example.org"), HERS, ""),
    Case("host-upper-case", "In any case.", Permits("EXAMPLE.org"), &["Alice@Example.ORG"], ""),
    Case("host-with-at", "Some authorities write a host so.", Permits("@example.org"), HERS, ""),
    Case("host-other", "Another host.", Permits("example.com"), HERS, VIOLATED),
    Case("host-longer", "A host is whole.", Permits("ample.org"), HERS, VIOLATED),
    Case("host-below", "A host does not cover those below it.", Permits("example.org"), BELOW, VIOLATED),
    Case("dot-below", "With a dot it covers those below it.", Permits(".org"), BELOW, ""),
    Case("dot-itself", "And not the host itself.", Permits(".example.org"), HERS, VIOLATED),
    Case("mailbox", "A whole address covers itself.", Permits("alice@example.org"), HERS, ""),
    Case("mailbox-upper-case", "In any case.", Permits("ALICE@example.org"), HERS, ""),
    Case("mailbox-other", "And no other.", Permits("bob@example.org"), HERS, VIOLATED),
    Case("all", "An empty constraint covers all.", Permits(""), HERS, ""),
    Case(
        "each-address",
        "All addresses count, also those that nobody asked for.",
        Permits("example.org"),
        &[ALICE, "alice@example.com"],
        VIOLATED,
    ),
    Case("host-excluded", "An excluded host.", Excludes("Example.org"), HERS, VIOLATED),
    Case("other-excluded", "Another host is excluded.", Excludes("example.com"), HERS, ""),
    Case("dot-excluded", "An excluded domain.", Excludes(".org"), HERS, VIOLATED),
    Case("dot-itself-excluded", "With a dot it leaves the host.", Excludes(".example.org"), HERS, ""),
    Case("mailbox-excluded", "An excluded address.", Excludes("Alice@example.org"), HERS, VIOLATED),
    Case("all-excluded", "All are excluded.", Excludes(""), HERS, VIOLATED),
    Case(
        "no-address",
        "What is no address is within no host.",
        Permits("alice"),
        &[ALICE, "alice"],
        VIOLATED,
    ),
    Case("no-address-excluded", "Nor outside.", Excludes("example.com"), &[ALICE, "alice"], VIOLATED),
];

pub(crate) fn second(to: &mut Vectors, root: &Authority) -> Outcome<()> {
    uses(to, root)?;
    addresses(to, root)?;
    constrained_addresses(to, root)?;
    constrained_names(to, root)?;
    values(to, root)
}

fn uses(to: &mut Vectors, root: &Authority) -> Outcome<()> {
    let anchors: &[&[u8]] = &[&root.der];
    let bare = root.alice(|alice| alice.key_usages.clear())?;
    to.chain("no-usage", "A key without KeyUsage is for everything.", &[&bare], anchors, "");
    let any = root.alice(|alice| alice.extended_key_usages = vec![Purpose::Any])?;
    to.chain("any-purpose", "anyExtendedKeyUsage is enough.", &[&any], anchors, "");
    let below = root.below("Below", 2, |below| below.extended_key_usages = vec![Purpose::Any])?;
    let meaning = "Also in an authority's certificate.";
    to.chain("issuer-any-purpose", meaning, &[&below.alice(|_| {})?, &below.der], anchors, "");
    Ok(())
}

fn addresses(to: &mut Vectors, root: &Authority) -> Outcome<()> {
    let anchors: &[&[u8]] = &[&root.der];
    let alice = root.alice(|_| {})?;
    let meaning = "Case does not count in what is before the @.";
    to.chain_at("address-upper-case", meaning, &[&alice], anchors, ("Alice@example.org", NOW), "");
    let upper = root.alice(|alice| alice.subject_alt_names = mailboxes(&["ALICE@Example.ORG"]))?;
    to.chain("certificate-upper-case", "Nor behind it.", &[&upper], anchors, "");
    let error = "the certificate is for [\"alice@example.org\"], not for";
    for (name, other) in
        [("dot", "alice@example.org."), ("tag", "alice+a@example.org"), ("dots", "a.lice@example.org")]
    {
        let name = format!("address-with-{name}");
        to.chain_at(&name, "All else in an address counts.", &[&alice], anchors, (other, NOW), error);
    }
    // RFC 9598 §3: it is for what ASCII can't write.
    let other = SanType::OtherName((vec![1, 3, 6, 1, 5, 5, 7, 8, 9], ALICE.into()));
    let other = root.alice(|alice| alice.subject_alt_names = vec![other])?;
    let meaning = "A SmtpUTF8Mailbox is never an address in ASCII.";
    to.chain("address-as-other-name", meaning, &[&other], anchors, "the certificate is for [], not for");
    Ok(())
}

fn constrained_addresses(to: &mut Vectors, root: &Authority) -> Outcome<()> {
    for Case(name, meaning, constraint, addresses, error) in CASES {
        let of = |name: &str| vec![GeneralSubtree::Rfc822Name(name.into())];
        let constraints = match constraint {
            Permits(name) => permitting(of(name)),
            Excludes(name) => excluding(of(name)),
        };
        let below = root.below("Below", 2, |below| below.name_constraints = Some(constraints))?;
        let alice = below.alice(|alice| alice.subject_alt_names = mailboxes(addresses))?;
        to.chain(&format!("mail-{name}"), meaning, &[&alice, &below.der], &[&root.der], error);
    }
    let hosts = |name: &str| Some(permitting(vec![GeneralSubtree::Rfc822Name(name.into())]));
    let bound = Authority::root("Bound", key(5)?, |bound| bound.name_constraints = hosts("example.com"))?;
    let alice = bound.alice(|_| {})?;
    to.chain("mail-anchor", "An anchor's constraints count.", &[&alice], &[&bound.der], VIOLATED);
    let above = root.below("Above", 2, |above| above.name_constraints = hosts("example.com"))?;
    let below = above.below("Below", 3, |below| below.name_constraints = hosts("example.org"))?;
    let chain: [&[u8]; 3] = [&below.alice(|_| {})?, &below.der, &above.der];
    to.chain("mail-above", "Those of all authorities above count.", &chain, &[&root.der], VIOLATED);
    let above = root.below("Above", 2, |above| above.name_constraints = hosts("example.org"))?;
    let below = above.below("Below", 3, |below| below.subject_alt_names = mailboxes(&["ca@example.com"]))?;
    let chain: [&[u8]; 3] = [&below.alice(|_| {})?, &below.der, &above.der];
    to.chain("mail-of-authority", "An authority's addresses count, too.", &chain, &[&root.der], VIOLATED);
    Ok(())
}

fn constrained_names(to: &mut Vectors, root: &Authority) -> Outcome<()> {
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
    let (hers, other) = (in_acme("Acme".into()), in_acme("Acme Sales".into()));
    let alone = named("Alice", 2).distinguished_name;
    for (name, meaning, constraints, subject, error) in [
        ("itself", "A subject below a permitted name.", &permits, &hers, ""),
        ("encoding", "Encoding and case of texts don't count.", &permits, &in_acme(printable()?), ""),
        ("longer", "A value is whole.", &permits, &other, VIOLATED),
        ("other", "A subject elsewhere.", &permits, &alone, VIOLATED),
        ("empty", "An empty subject is no name.", &permits, &DistinguishedName::new(), ""),
        ("all", "An empty name covers all.", &all, &alone, ""),
        ("excluded", "A subject below an excluded name.", &excludes, &hers, VIOLATED),
        ("not-excluded", "Another one.", &excludes, &other, ""),
    ] {
        let below = root.below("Below", 2, |below| below.name_constraints = Some(constraints.clone()))?;
        let alice = below.alice(|alice| alice.distinguished_name = subject.clone())?;
        to.chain(&format!("directory-{name}"), meaning, &[&alice, &below.der], &[&root.der], error);
    }
    // It permits the user principal name "example.org".
    let constraints = custom(
        &[2, 5, 29, 30],
        true,
        "3021a01f301da01b060a2b060104018237140203a00d0c0b6578616d706c652e6f7267",
    )?;
    let below = root.below("Below", 2, |below| below.custom_extensions = vec![constraints])?;
    let name = SanType::OtherName((vec![1, 3, 6, 1, 4, 1, 311, 20, 2, 3], ALICE.into()));
    let alice = below.alice(|alice| alice.subject_alt_names.push(name))?;
    let meaning = "They are not evaluated, so who has one is refused.";
    to.chain("other-constrained", meaning, &[&alice, &below.der], &[&root.der], VIOLATED);
    Ok(())
}

/// Values that the parser of level 1 can't hold.
fn values(to: &mut Vectors, root: &Authority) -> Outcome<()> {
    let anchors: &[&[u8]] = &[&root.der];
    // As long as the identifiers that take their place.
    let (long, short) = ([&[1, 2][..], &[1; 19]].concat(), [1, 2, 1, 1, 1, 1, 1]);
    let long_bytes = format!("06142a{}", "01".repeat(19));
    let uuid = "06146983f09da7ebcfdee0c7a1a7b2c0948cc8f9d776";
    let with = |oid: &[u64], is_critical| {
        let extension = custom(oid, is_critical, "0500")?;
        root.alice(|alice| alice.custom_extensions = vec![extension])
    };
    let alice = root.sign_changed(&with(&long, false)?, [&long_bytes, uuid])?;
    to.chain("uuid", "An extension under 2.25.UUID.", &[&alice], anchors, "");
    let alice = root.sign_changed(&with(&long, true)?, [&long_bytes, uuid])?;
    let error = "certificate 0 is not supported: UnsupportedCriticalExtension";
    to.chain("uuid-critical", "A critical one is unknown.", &[&alice], anchors, error);
    let alice = root.sign_changed(&with(&short, false)?, ["06062a0101010101", "06062a87ffffff7f"])?;
    to.chain("largest-part", "An extension under 1.2.2147483647.", &[&alice], anchors, "");
    let endless = [&[1, 2][..], &[1; 60]].concat();
    to.chain("sixty-parts", "An extension of 61 bytes.", &[&with(&endless, false)?], anchors, "");
    let purposes = vec![Purpose::Other(long.clone()), Purpose::EmailProtection];
    let alice = root.alice(|alice| alice.extended_key_usages = purposes)?;
    let alice = root.sign_changed(&alice, [&long_bytes, uuid])?;
    to.chain("uuid-purpose", "A purpose under 2.25.UUID beside that for mail.", &[&alice], anchors, "");
    let attribute = |alice: &mut CertificateParams| {
        alice.distinguished_name.push(DnType::CustomDnType(long.clone()), "A");
    };
    let alice = root.sign_changed(&root.alice(attribute)?, [&long_bytes, uuid])?;
    to.chain("uuid-attribute", "An attribute under 2.25.UUID in the subject.", &[&alice], anchors, "");

    // "Alice" and "Root" as UniversalStrings, which are as long as what they replace.
    let wide = |text: &str| text.bytes().map(|byte| format!("000000{byte:02x}")).collect::<String>();
    let (alice, anchor) = ("01234567890123456789", "0123456789abcdef");
    let in_ascii = |text: &str| format!("0c{:02x}{}", text.len(), hex::encode(text));
    let replaced_alice = [in_ascii(alice), format!("1c14{}", wide("Alice"))];
    let replaced_anchor = [in_ascii(anchor), format!("1c10{}", wide("Root"))];
    let named = root.alice(|params| params.distinguished_name.push(DnType::CommonName, alice))?;
    let named = root.sign_changed(&named, replaced_alice.each_ref().map(String::as_str))?;
    to.chain("subject-universal", "A subject in a UniversalString.", &[&named], anchors, "");
    let wide_root = Authority::root(anchor, key(1)?, |_| {})?;
    let change = replaced_anchor.each_ref().map(String::as_str);
    let alice = wide_root.sign_changed(&wide_root.alice(|_| {})?, change)?;
    let anchor = wide_root.sign_changed(&wide_root.der, change)?;
    to.chain("issuer-universal", "An issuer in a UniversalString.", &[&alice], &[&anchor], "");
    Ok(())
}

pub(crate) fn trusted_by_second(to: &mut Vectors) -> Outcome<()> {
    let any = Authority::root("Any", key(3)?, |any| any.extended_key_usages = vec![Purpose::Any])?;
    to.anchor("any-purpose", "anyExtendedKeyUsage is enough.", &any.der, "");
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
