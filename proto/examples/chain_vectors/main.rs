//! Regenerates the certificate vectors in `proto/vectors/chain`: `cargo run -p fairpost-proto --example chain_vectors`.
//! Pass file names to regenerate only those files. All vectors are checked against the verifier, and with `--check`
//! none is written.
//!
//! Keys are fixed, except those of the CAs that sign with ECDSA, whose signatures are randomized anyway. So every run
//! produces different but equivalent bytes.

mod check;
mod constrained;
mod issued;
mod make;
mod odd;
mod refused;
mod second;

use rcgen::{
    BasicConstraints, CustomExtension, ExtendedKeyUsagePurpose as Purpose, IsCa, KeyPair,
    KeyUsagePurpose as Usage, SanType, date_time_ymd,
};

use constrained::add_name_constraints;
use issued::add_corporate_cas;
use make::{
    ALICE, Authority, NOT_AFTER, NOT_BEFORE, Outcome, RawKey, Vectors, authority_parameters, key,
    raw_extension,
};
use odd::{add_nonconforming, root_in_latin_1};
use refused::{add_malformed, add_off_path, add_untrusted, add_wrong_use};
use second::{add_level_2_anchors, add_level_2_chains};

fn main() -> Outcome<()> {
    let root = Authority::root("Root", key(1)?, |_| {})?;
    let mut chains = Vectors::default();
    add_valid_chains(&mut chains, &root)?;
    add_nonconforming(&mut chains, &root)?;
    add_malformed(&mut chains, &root)?;
    add_wrong_use(&mut chains, &root)?;
    add_untrusted(&mut chains, &root)?;
    add_off_path(&mut chains, &root)?;
    add_name_constraints(&mut chains, &root)?;
    chains.write("chains.json")?;
    let mut anchors = Vectors::default();
    add_anchors(&mut anchors, &root)?;
    anchors.write("anchors.json")?;
    let (mut chains, mut anchors) = (Vectors::default(), Vectors::default());
    add_level_2_chains(&mut chains, &root)?;
    add_level_2_anchors(&mut anchors)?;
    add_corporate_cas(&mut chains, &mut anchors)?;
    chains.write("chains_2.json")?;
    anchors.write("anchors_2.json")
}

fn add_valid_chains(vectors: &mut Vectors, root: &Authority) -> Outcome<()> {
    let alice = root.alice(|_| {})?;
    vectors.chain("direct", "The anchor issued the signer's certificate.", &[&alice], &[&root.der], "");
    vectors.chain(
        "with-anchor",
        "The anchor may stand in the chain.",
        &[&alice, &root.der],
        &[&root.der],
        "",
    );
    let extended = Authority::root("Root", key(1)?, |root| root.not_after = date_time_ymd(2050, 1, 1))?;
    let meaning = "So may another certificate of the anchor's for its own key, since the anchor signed it.";
    vectors.chain("with-extended-anchor", meaning, &[&alice, &extended.der], &[&root.der], "");
    vectors.chain_at(
        "first-millisecond",
        "Valid from its first millisecond on.",
        &[&alice],
        &[&root.der],
        (ALICE, NOT_BEFORE),
        "",
    );
    let meaning = "Times of certificates are whole seconds, and the last one counts to its end.";
    vectors.chain_at("last-millisecond", meaning, &[&alice], &[&root.der], (ALICE, NOT_AFTER + 999), "");
    let above = root.sub_ca("Above", 2, |_| {})?;
    let middle = above.sub_ca("Middle", 3, |_| {})?;
    let lowest = middle.sub_ca("Lowest", 4, |_| {})?;
    let under_lowest = lowest.alice(|_| {})?;
    let under_above = above.alice(|_| {})?;
    vectors.chain("one-between", "One authority between.", &[&under_above, &above.der], &[&root.der], "");
    let meaning = "Three authorities between: the longest chain.";
    vectors.chain(
        "three-between",
        meaning,
        &[&under_lowest, &lowest.der, &middle.der, &above.der],
        &[&root.der],
        "",
    );
    let meaning = "An authority that another one issued may be an anchor.";
    vectors.chain("anchor-between", meaning, &[&under_lowest, &lowest.der], &[&middle.der], "");
    let other = Authority::root("Other", key(5)?, |_| {})?;
    vectors.chain("second-anchor", "One of the anchors is enough.", &[&alice], &[&other.der, &root.der], "");
    let renewed = Authority::root("Root", key(6)?, |_| {})?;
    let meaning = "Two anchors of one name: an authority that changed its key.";
    vectors.chain("renewed-anchor", meaning, &[&alice], &[&renewed.der, &root.der], "");
    let with_p256 = Authority::root("P-256", KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?, |_| {})?;
    let with_p384 = Authority::root("P-384", KeyPair::generate_for(&rcgen::PKCS_ECDSA_P384_SHA384)?, |_| {})?;
    vectors.chain(
        "p256",
        "ECDSA with P-256 and SHA-256.",
        &[&with_p256.alice(|_| {})?],
        &[&with_p256.der],
        "",
    );
    vectors.chain(
        "p384",
        "ECDSA with P-384 and SHA-384.",
        &[&with_p384.alice(|_| {})?],
        &[&with_p384.der],
        "",
    );
    let several = root.alice(|alice| {
        let names = ["a@example.org", ALICE].into_iter().flat_map(|name| name.try_into());
        alice.subject_alt_names = names.map(SanType::Rfc822Name).collect();
    })?;
    vectors.chain(
        "several-addresses",
        "One of its addresses is the one asked for.",
        &[&several],
        &[&root.der],
        "",
    );
    let usage = root.alice(|alice| alice.key_usages = vec![Usage::ContentCommitment])?;
    vectors.chain("non-repudiation", "nonRepudiation alone is enough.", &[&usage], &[&root.der], "");
    let no_purpose = root.alice(|alice| alice.extended_key_usages.clear())?;
    vectors.chain("no-purpose", "ExtendedKeyUsage may be missing.", &[&no_purpose], &[&root.der], "");
    let no_usage = root.sub_ca("Unsaid", 7, |below| below.key_usages.clear())?;
    let leaf = no_usage.alice(|_| {})?;
    vectors.chain(
        "issuer-no-usage",
        "An issuer may have no KeyUsage.",
        &[&leaf, &no_usage.der],
        &[&root.der],
        "",
    );
    let short_lived = root.sub_ca("Short", 8, |below| below.not_after = date_time_ymd(2030, 7, 1))?;
    let meaning = "The chain ends with the first of its certificates: `not_after` is its issuer's.";
    vectors.chain(
        "issuer-ends-first",
        meaning,
        &[&short_lived.alice(|_| {})?, &short_lived.der],
        &[&root.der],
        "",
    );
    let last =
        Authority::root("Last", key(9)?, |last| last.is_ca = IsCa::Ca(BasicConstraints::Constrained(0)))?;
    let meaning = "The anchor allows no authority below it, and there is none.";
    vectors.chain("path-length-zero", meaning, &[&last.alice(|_| {})?], &[&last.der], "");
    Ok(())
}

/// Adds valid and invalid trust anchors.
fn add_anchors(vectors: &mut Vectors, root: &Authority) -> Outcome<()> {
    vectors.anchor("ed25519", "An authority that signed itself.", &root.der, "");
    let with_p256 = Authority::root("P-256", KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?, |_| {})?;
    vectors.anchor("p256", "ECDSA with P-256.", &with_p256.der, "");
    let with_p384 = Authority::root("P-384", KeyPair::generate_for(&rcgen::PKCS_ECDSA_P384_SHA384)?, |_| {})?;
    vectors.anchor("p384", "ECDSA with P-384.", &with_p384.der, "");
    let below = root.sub_ca("Below", 2, |_| {})?;
    vectors.anchor("issued", "An authority that another one issued.", &below.der, "");
    vectors.anchor("latin-1", "An authority whose name is in Latin-1.", &root_in_latin_1(root)?, "");
    let malformed = raw_extension(&[1, 3, 6, 1, 5, 5, 7, 1, 1], false, "0500")?;
    let access = Authority::root("Access", key(3)?, |access| access.custom_extensions = vec![malformed])?;
    vectors.anchor("access-malformed", "AuthorityInfoAccess holds NULL.", &access.der, "");
    let no_usage = Authority::root("Unsaid", key(3)?, |params| params.key_usages.clear())?;
    vectors.anchor("no-usage", "KeyUsage may be missing.", &no_usage.der, "");
    let signer = Authority::root("Alice", key(10)?, |alice| alice.is_ca = IsCa::NoCa)?;
    vectors.anchor("no-authority", "No CA's.", &signer.der, "is not a CA certificate: \"CN=Alice\"");
    let crl = Authority::root("Lists", key(3)?, |crl| crl.key_usages = vec![Usage::CrlSign])?;
    vectors.anchor(
        "other-usage",
        "A key for CRLs.",
        &crl.der,
        "must allow keyCertSign, but its KeyUsage is [CRLSign]",
    );
    let server =
        Authority::root("Servers", key(3)?, |tls| tls.extended_key_usages = vec![Purpose::ServerAuth])?;
    vectors.anchor(
        "other-purpose",
        "For TLS servers.",
        &server.der,
        "has the extended key usage [\"1.3.6.1.5.5.7.3.1\"] only",
    );
    let rsa = root.issue(&authority_parameters("RSA"), &RawKey(vec![0x30, 0], &rcgen::PKCS_RSA_SHA256))?;
    vectors.anchor(
        "rsa",
        "RSA does not count.",
        &rsa,
        "algorithm 1.2.840.113549.1.1.1, not Ed25519 or ECDSA",
    );
    let mut changed = root.der.clone();
    if let Some(last) = changed.last_mut() {
        *last ^= 1;
    }
    let error = "trust anchor \"CN=Root\" names itself as its issuer, but its self-signature is invalid: \
        InvalidSignatureForPublicKey";
    vectors.anchor("signature-changed", "The last bit of the signature.", &changed, error);
    let trailing = [root.der.as_slice(), &[0]].concat();
    vectors.anchor("trailing", "A byte after the end.", &trailing, "is not an X.509 certificate in DER");
    let large = Authority::root("Large", key(3)?, |large| {
        large.custom_extensions = vec![CustomExtension::from_oid_content(&[1, 2, 3, 4], vec![5; 4096])];
    })?;
    vectors.anchor("too-large", "More than 4096 bytes.", &large.der, "at most 4096 are allowed");
    let never_valid =
        Authority::root("Never", key(3)?, |params| params.not_after = date_time_ymd(2024, 1, 1))?;
    vectors.anchor(
        "never-valid",
        "It ends before it begins.",
        &never_valid.der,
        "has an empty validity period",
    );
    let unknown = raw_extension(&[1, 2, 3, 4], true, "0500")?;
    let critical =
        Authority::root("Critical", key(3)?, |critical| critical.custom_extensions = vec![unknown])?;
    vectors.anchor(
        "critical-unknown",
        "A critical extension is unknown.",
        &critical.der,
        "UnsupportedCriticalExtension",
    );
    Ok(())
}
