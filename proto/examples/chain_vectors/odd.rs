//! Generates malformed certificates such as real CAs issue: they violate X.509, or have defects in fields that
//! validation ignores.

use rcgen::DnType;

use crate::make::{Authority, Outcome, Vectors, raw_extension};

const BASIC_CONSTRAINTS: &[u64] = &[2, 5, 29, 19];
const ALTERNATIVE_NAMES: &[u64] = &[2, 5, 29, 17];

/// A vector's name and meaning, an extension's OID, criticality and content, and the expected error (empty if valid).
struct Case(&'static str, &'static str, &'static [u64], bool, &'static str, &'static str);

const CASES: &[Case] = &[
    Case("false-written", "A cA that is FALSE, and DER omits it.", BASIC_CONSTRAINTS, true, "3003010100", ""),
    Case("path-length-alone", "A path length, and no CA.", BASIC_CONSTRAINTS, true, "3003020100", ""),
    Case(
        "party-name",
        "An ediPartyName beside the address.",
        ALTERNATIVE_NAMES,
        false,
        "301a8111616c696365406578616d706c652e6f7267a505a1030c0161",
        "",
    ),
    Case(
        "ip-of-five-bytes",
        "An iPAddress that is none beside the address.",
        ALTERNATIVE_NAMES,
        false,
        "301a8111616c696365406578616d706c652e6f726787050102030405",
        "",
    ),
    Case(
        "x400-address",
        "An x400Address beside the address.",
        ALTERNATIVE_NAMES,
        false,
        "30178111616c696365406578616d706c652e6f7267a3023000",
        "certificate 0 is not an X.509 certificate in DER",
    ),
    Case(
        "name-not-ascii",
        "A dNSName in UTF-8 beside the address.",
        ALTERNATIVE_NAMES,
        false,
        "30188111616c696365406578616d706c652e6f72678203c3bc62",
        "certificate 0 is not an X.509 certificate in DER",
    ),
    Case("own-key-malformed", "SubjectKeyIdentifier holds NULL.", &[2, 5, 29, 14], false, "0500", ""),
    Case("issuer-key-malformed", "AuthorityKeyIdentifier holds NULL.", &[2, 5, 29, 35], false, "0500", ""),
    Case(
        "access-malformed",
        "AuthorityInfoAccess holds NULL.",
        &[1, 3, 6, 1, 5, 5, 7, 1, 1],
        false,
        "0500",
        "",
    ),
    Case(
        "scts-critical",
        "A list of SCTs may be critical, and malformed.",
        &[1, 3, 6, 1, 4, 1, 11_129, 2, 4, 2],
        true,
        "04020005",
        "",
    ),
];

/// "Root" as a UTF8String, and "Rööt" as a TeletexString in Latin-1.
const ROOT_TO_LATIN_1: [&str; 2] = ["0c04526f6f74", "140452f6f674"];

/// The common name [`PLACEHOLDER_NAME`], and its replacement: "Alice", then the organization "Org", which DER sorts
/// first.
const UNSORTED_ATTRIBUTES: [&str; 2] = [
    "301806035504030c1141206e616d6520616e6420616e206f7267",
    "300c06035504030c05416c696365300a060355040a0c034f7267",
];
const PLACEHOLDER_NAME: &str = "A name and an org";

pub(crate) fn add_nonconforming(vectors: &mut Vectors, root: &Authority) -> Outcome<()> {
    for Case(name, meaning, oid, critical, content, error) in CASES {
        let extension = raw_extension(oid, *critical, content)?;
        let alice = root.alice(|alice| {
            if *oid == ALTERNATIVE_NAMES {
                alice.subject_alt_names.clear();
            }
            alice.custom_extensions = vec![extension];
        })?;
        vectors.chain(name, meaning, &[&alice], &[&root.der], error);
    }
    let long = root.alice(|alice| alice.serial_number = Some(vec![1_u8; 22].into()))?;
    let error = "certificate 0 is not an X.509 certificate in DER";
    vectors.chain("serial-too-long", "A serial number of 22 bytes.", &[&long], &[&root.der], error);

    let alice = root.alice(|_| {})?;
    let usage = root.sign_changed(&alice, ["0603551d0f0101ff", "0603551d0f010100"])?;
    let meaning = "A critical that is FALSE, and DER omits it.";
    vectors.chain("not-critical-written", meaning, &[&usage], &[&root.der], "");
    let subject = root.sign_changed(&alice, ["0c05416c696365", "1405416cef6365"])?;
    vectors.chain("subject-latin-1", "A subject in Latin-1.", &[&subject], &[&root.der], "");
    let long = root.alice(|alice| alice.distinguished_name.push(DnType::CommonName, PLACEHOLDER_NAME))?;
    let meaning = "Two attributes of a subject in one SET, and not in DER's order.";
    vectors.chain(
        "subject-not-in-order",
        meaning,
        &[&root.sign_changed(&long, UNSORTED_ATTRIBUTES)?],
        &[&root.der],
        "",
    );
    let (alice, root) = (root.sign_changed(&alice, ROOT_TO_LATIN_1)?, root_in_latin_1(root)?);
    vectors.chain("issuer-latin-1", "An issuer in Latin-1.", &[&alice], &[&root], "");
    Ok(())
}

/// Returns the trust anchor `root`, renamed to "Rööt" in Latin-1.
pub(crate) fn root_in_latin_1(root: &Authority) -> Outcome<Vec<u8>> {
    root.sign_changed(&root.der, ROOT_TO_LATIN_1)
}
