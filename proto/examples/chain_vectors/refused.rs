//! Generates chains that must be rejected, each for one reason.

use rcgen::{
    BasicConstraints, CertificateParams, CustomExtension, DnType, ExtendedKeyUsagePurpose as Purpose, IsCa,
    KeyPair, KeyUsagePurpose as Usage, SanType, date_time_ymd,
};

use crate::make::{
    ALICE, Authority, NOT_AFTER, NOT_BEFORE, NOW, Outcome, RawKey, Vectors, authority_parameters, key,
    raw_extension, signer_parameters,
};

/// Adds chains that fail to parse.
pub(crate) fn add_malformed(vectors: &mut Vectors, root: &Authority) -> Outcome<()> {
    let alice = root.alice(|_| {})?;
    let mut add_rejected = |name: &str, meaning: &str, chain: &[&[u8]], error: &str| {
        vectors.chain(name, meaning, chain, &[&root.der], error)
    };
    add_rejected("empty", "No certificate.", &[], "has no certificate");
    let five: [&[u8]; 5] = [&alice, &root.der, &root.der, &root.der, &root.der];
    add_rejected("five", "More than four certificates.", &five, "has 5 certificates, at most 4");
    let large = root.alice(|alice| {
        alice.custom_extensions = vec![CustomExtension::from_oid_content(&[1, 2, 3, 4], vec![5; 4096])];
    })?;
    add_rejected("too-large", "More than 4096 bytes.", &[&large], "at most 4096 are allowed");
    add_rejected(
        "no-bytes",
        "A certificate without a byte.",
        &[&[]],
        "certificate 0 is not an X.509 certificate in DER",
    );
    let trailing = [alice.as_slice(), &[0]].concat();
    add_rejected(
        "trailing",
        "A byte after the end.",
        &[&trailing],
        "certificate 0 is not an X.509 certificate in DER",
    );
    let truncated = alice.split_last().map(|(_, rest)| rest).unwrap_or_default();
    add_rejected(
        "truncated",
        "The last byte is missing.",
        &[truncated],
        "certificate 0 is not an X.509 certificate in DER",
    );
    let pem = b"-----BEGIN CERTIFICATE-----\n";
    add_rejected("pem", "PEM instead of DER.", &[pem], "certificate 0 is not an X.509 certificate in DER");
    let twice = [raw_extension(&[1, 2, 3, 4], false, "0500")?, raw_extension(&[1, 2, 3, 4], false, "0500")?];
    let twice = root.alice(|alice| alice.custom_extensions = twice.into())?;
    add_rejected(
        "unknown-twice",
        "An unknown extension stands twice.",
        &[&twice],
        "certificate 0 has extension 1.2.3.4 twice",
    );
    let usage = raw_extension(&[2, 5, 29, 15], true, "03020780")?;
    let twice = root.alice(|alice| alice.custom_extensions = vec![usage])?;
    add_rejected(
        "usage-twice",
        "KeyUsage stands twice.",
        &[&twice],
        "certificate 0 has extension 2.5.29.15 twice",
    );
    let unknown = raw_extension(&[1, 2, 3, 4], true, "0500")?;
    let critical = root.alice(|alice| alice.custom_extensions = vec![unknown])?;
    let meaning = "A critical extension is unknown.";
    add_rejected(
        "critical-unknown",
        meaning,
        &[&critical],
        "certificate 0 is not supported: UnsupportedCriticalExtension",
    );
    let names = raw_extension(&[2, 5, 29, 17], false, "30138111616c696365406578616d706c652e6f726700")?;
    let trailing = root.alice(|alice| {
        alice.subject_alt_names.clear();
        alice.custom_extensions = vec![names];
    })?;
    let meaning = "A byte after the end of SubjectAltName.";
    add_rejected(
        "trailing-in-extension",
        meaning,
        &[&trailing],
        "certificate 0 is not an X.509 certificate in DER",
    );
    let never_valid = root.alice(|alice| alice.not_after = date_time_ymd(2029, 1, 1))?;
    add_rejected("never-valid", "It ends before it begins.", &[&never_valid], "has an empty validity period");
    let above = root.sub_ca("Above", 2, |_| {})?;
    let leaf = above.alice(|_| {})?;
    let meaning = "The second certificate is not the first one's issuer.";
    add_rejected(
        "unrelated",
        meaning,
        &[&leaf, &root.der],
        "has the subject \"CN=Root\", but the one before it was issued by \"CN=Above\"",
    );
    add_rejected(
        "reversed",
        "The issuer comes first.",
        &[&above.der, &leaf],
        "but the one before it was issued by \"CN=Root\"",
    );
    let issue = |bytes: Vec<u8>, algorithm| root.issue(&signer_parameters()?, &RawKey(bytes, algorithm));
    let p256 = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let other = root.issue(&signer_parameters()?, &p256)?;
    add_rejected(
        "p256-signer",
        "A signer's key for ECDSA.",
        &[&other],
        "algorithm 1.2.840.10045.2.1, not 1.3.101.112",
    );
    let noncanonical = [[0xf0].as_slice(), &[0xff; 30], &[0x7f]].concat();
    let der = issue(noncanonical, &rcgen::PKCS_ED25519)?;
    let meaning = "The second encoding of a point: its coordinate is 3 + (2^255 - 19).";
    add_rejected("key-not-canonical", meaning, &[&der], "is not the encoding of an Ed25519 key");
    let no_point = [[2].as_slice(), &[0; 31]].concat();
    let der = issue(no_point, &rcgen::PKCS_ED25519)?;
    add_rejected(
        "key-no-point",
        "No point has the coordinate 2.",
        &[&der],
        "is not the encoding of an Ed25519 key",
    );
    let identity = [[1].as_slice(), &[0; 31]].concat();
    let der = issue(identity, &rcgen::PKCS_ED25519)?;
    add_rejected("key-weak", "The neutral point.", &[&der], "is a weak Ed25519 key of small order");
    let der = issue(vec![7; 33], &rcgen::PKCS_ED25519)?;
    add_rejected("key-too-long", "A key of 33 bytes.", &[&der], "is not the encoding of an Ed25519 key");
    Ok(())
}

/// Adds chains that a trust anchor issued, but not for this use.
pub(crate) fn add_wrong_use(vectors: &mut Vectors, root: &Authority) -> Outcome<()> {
    let alice = root.alice(|_| {})?;
    let anchors: &[&[u8]] = &[&root.der];
    let address = "the certificate is for [\"alice@example.org\"], not for";
    for (name, other) in [("another", "bob@example.org"), ("longer", "alice@example.org.")] {
        let name = format!("address-{name}");
        vectors.chain_at(
            &name,
            "Addresses are compared byte by byte.",
            &[&alice],
            anchors,
            (other, NOW),
            address,
        );
    }
    let unnamed = root.alice(|alice| {
        alice.subject_alt_names.clear();
        alice.distinguished_name.push(DnType::CustomDnType(vec![1, 2, 840, 113_549, 1, 9, 1]), ALICE);
    })?;
    vectors.chain(
        "address-in-subject",
        "The subject's name does not count.",
        &[&unnamed],
        anchors,
        "the certificate is for [], not",
    );
    let dns = SanType::DnsName(ALICE.try_into()?);
    let dns = root.alice(|alice| alice.subject_alt_names = vec![dns])?;
    vectors.chain(
        "address-as-dns-name",
        "A dNSName is no address.",
        &[&dns],
        anchors,
        "the certificate is for [], not",
    );
    let zero = SanType::Rfc822Name(format!("{ALICE}\0.evil.example").try_into()?);
    let zero = root.alice(|alice| alice.subject_alt_names = vec![zero])?;
    vectors.chain(
        "address-with-zero",
        "A zero byte ends nothing.",
        &[&zero],
        anchors,
        "the certificate is for [\"alice@example.org\\0",
    );
    let error =
        "certificate 0 is not valid before 2030-01-01T00:00:00Z, and the time is 2029-12-31T23:59:59.999Z";
    vectors.chain_at(
        "not-yet",
        "One millisecond too early.",
        &[&alice],
        anchors,
        (ALICE, NOT_BEFORE - 1),
        error,
    );
    let error = "certificate 0 expired at 2031-01-01T00:00:00Z, and the time is 2031-01-01T00:00:01Z";
    vectors.chain_at("expired", "One second too late.", &[&alice], anchors, (ALICE, NOT_AFTER + 1000), error);
    let mut add_rejected =
        |name: &str, meaning: &str, change: &dyn Fn(&mut CertificateParams), error: &str| {
            vectors.chain(name, meaning, &[&root.alice(|alice| change(alice))?], anchors, error);
            Outcome::Ok(())
        };
    let error =
        "certificate 0 must allow digitalSignature or nonRepudiation, but its KeyUsage is [KeyEncipherment]";
    add_rejected(
        "other-usage",
        "A key for encryption.",
        &|alice| alice.key_usages = vec![Usage::KeyEncipherment],
        error,
    )?;
    let server = vec![Purpose::ServerAuth];
    let error = "certificate 0 has the extended key usage [\"1.3.6.1.5.5.7.3.1\"] only";
    add_rejected(
        "other-purpose",
        "A TLS server's.",
        &|alice| alice.extended_key_usages = server.clone(),
        error,
    )?;
    let ca = |alice: &mut CertificateParams| alice.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let error = "the signer's certificate is a CA certificate, \"CN=Alice\"";
    add_rejected("signer-is-authority", "A signer is no CA.", &ca, error)?;
    Ok(())
}

/// Adds chains that no trust anchor issued.
pub(crate) fn add_untrusted(vectors: &mut Vectors, root: &Authority) -> Outcome<()> {
    let alice = root.alice(|_| {})?;
    vectors.chain("no-anchors", "Nobody is trusted.", &[&alice], &[], "\"CN=Root\", is not a trust anchor");
    let other = Authority::root("Other", key(5)?, |_| {})?;
    let error = "the issuer of the certificates, \"CN=Root\", is not a trust anchor; the trusted CAs are \
        [\"CN=Other\"]";
    vectors.chain("other-anchor", "Another authority is trusted.", &[&alice], &[&other.der], error);
    let forger = Authority::root("Root", key(6)?, |_| {})?;
    let error = "do not chain to trust anchor \"CN=Root\": InvalidSignatureForPublicKey";
    vectors.chain(
        "forged",
        "Issued by one who took the anchor's name.",
        &[&forger.alice(|_| {})?],
        &[&root.der],
        error,
    );
    let meaning = "The same, with the forger's own certificate in the chain.";
    vectors.chain("forged-with-root", meaning, &[&forger.alice(|_| {})?, &forger.der], &[&root.der], error);
    let mut changed = alice.clone();
    if let Some(last) = changed.last_mut() {
        *last ^= 1;
    }
    vectors.chain("signature-changed", "The last bit of the signature.", &[&changed], &[&root.der], error);
    let with_p384 = || KeyPair::generate_for(&rcgen::PKCS_ECDSA_P384_SHA384);
    let trusted = Authority::root("P-384", with_p384()?, |_| {})?;
    let forger = Authority::root("P-384", with_p384()?, |_| {})?;
    let namesake = |seed| Outcome::Ok(forger.sub_ca("P-384", seed, |_| {})?.der);
    let chain: [&[u8]; 4] = [&forger.alice(|_| {})?, &namesake(6)?, &namesake(7)?, &namesake(8)?];
    let meaning = "A forger's three authorities have the anchor's name: any could have issued any.";
    let error = "do not chain to trust anchor \"CN=P-384\": InvalidSignatureForPublicKey";
    vectors.chain("forged-with-namesakes", meaning, &chain, &[&trusted.der], error);
    let self_signed = Authority::root("Alice", key(10)?, |alice| {
        alice.is_ca = IsCa::NoCa;
        alice.key_usages = vec![Usage::DigitalSignature];
        alice.subject_alt_names = ALICE.try_into().map(SanType::Rfc822Name).into_iter().collect();
    })?;
    vectors.chain(
        "self-signed",
        "A signer vouches for itself.",
        &[&self_signed.der],
        &[&root.der],
        "\"CN=Alice\", is not a trust anchor",
    );

    let mut add_with_sub_ca =
        |name: &str, meaning: &str, change: &dyn Fn(&mut CertificateParams), error: &str| {
            let sub_ca = root.sub_ca("Below", 2, |params| change(params))?;
            vectors.chain(name, meaning, &[&sub_ca.alice(|_| {})?, &sub_ca.der], &[&root.der], error);
            Outcome::Ok(())
        };
    let error = "certificate 1 is not a CA certificate: \"CN=Below\"";
    add_with_sub_ca(
        "issuer-no-authority",
        "An issuer without BasicConstraints.",
        &|sub_ca| sub_ca.is_ca = IsCa::NoCa,
        error,
    )?;
    add_with_sub_ca(
        "issuer-not-authority",
        "An issuer that is said to be none.",
        &|sub_ca| sub_ca.is_ca = IsCa::ExplicitNoCa,
        error,
    )?;
    let error = "certificate 1 must allow keyCertSign, but its KeyUsage is [CRLSign]";
    add_with_sub_ca(
        "issuer-other-usage",
        "An issuer's key for CRLs.",
        &|sub_ca| sub_ca.key_usages = vec![Usage::CrlSign],
        error,
    )?;
    let (purpose, error) =
        (vec![Purpose::ServerAuth], "certificate 1 has the extended key usage [\"1.3.6.1.5.5.7.3.1\"] only");
    add_with_sub_ca(
        "issuer-other-purpose",
        "An issuer for TLS servers.",
        &|sub_ca| sub_ca.extended_key_usages = purpose.clone(),
        error,
    )?;
    let early = |sub_ca: &mut CertificateParams| sub_ca.not_after = date_time_ymd(2030, 5, 31);
    add_with_sub_ca(
        "issuer-expired",
        "An issuer that has expired.",
        &early,
        "certificate 1 expired at 2030-05-31T00:00:00Z",
    )?;
    let late = |sub_ca: &mut CertificateParams| sub_ca.not_before = date_time_ymd(2030, 6, 2);
    add_with_sub_ca(
        "issuer-not-yet",
        "An issuer that is not yet valid.",
        &late,
        "certificate 1 is not valid before 2030-06-02T00:00:00Z",
    )?;

    let short = root.sub_ca("Short", 3, |short| short.is_ca = IsCa::Ca(BasicConstraints::Constrained(0)))?;
    let under = short.sub_ca("Under", 4, |_| {})?;
    let chain: [&[u8]; 3] = [&under.alice(|_| {})?, &under.der, &short.der];
    let meaning = "An issuer that allows no authority below it.";
    vectors.chain(
        "issuer-path-length",
        meaning,
        &chain,
        &[&root.der],
        "\"CN=Root\": PathLenConstraintViolated",
    );
    let last =
        Authority::root("Last", key(9)?, |last| last.is_ca = IsCa::Ca(BasicConstraints::Constrained(0)))?;
    let under = last.sub_ca("Under", 4, |_| {})?;
    let chain: [&[u8]; 2] = [&under.alice(|_| {})?, &under.der];
    let meaning = "An anchor that allows no authority below it.";
    vectors.chain(
        "anchor-path-length",
        meaning,
        &chain,
        &[&last.der],
        "\"CN=Last\" allows 0 intermediate CAs below it, but the chain has 1",
    );
    let old = Authority::root("Old", key(5)?, |old| old.not_after = date_time_ymd(2030, 5, 31))?;
    let error =
        "trust anchor \"CN=Old\" expired at 2030-05-31T00:00:00Z, and the time is 2030-06-01T00:00:00Z";
    vectors.chain(
        "anchor-expired",
        "An anchor that has expired.",
        &[&old.alice(|_| {})?],
        &[&old.der],
        error,
    );
    let new = Authority::root("New", key(5)?, |new| new.not_before = date_time_ymd(2030, 6, 2))?;
    let error = "trust anchor \"CN=New\" is not valid before 2030-06-02T00:00:00Z, and the time is \
        2030-06-01T00:00:00Z";
    vectors.chain(
        "anchor-not-yet",
        "An anchor that is not yet valid.",
        &[&new.alice(|_| {})?],
        &[&new.der],
        error,
    );
    Ok(())
}

/// Adds chains that lead to a trust anchor, but contain certificates that are not on the path.
pub(crate) fn add_off_path(vectors: &mut Vectors, root: &Authority) -> Outcome<()> {
    let mut add_rejected = |name: &str, meaning: &str, chain: &[&[u8]], anchor: &Authority, error: &str| {
        vectors.chain(name, meaning, chain, &[&anchor.der], error);
    };
    let signature_error = "do not chain to trust anchor \"CN=Root\": InvalidSignatureForPublicKey";
    let off_path_error =
        |index| format!("certificate {index} is not on the path from the one before it to trust anchor");
    let (alice, issuing) = (root.alice(|_| {})?, root.sub_ca("Issuing", 2, |_| {})?);
    let leaf = issuing.alice(|_| {})?;
    let decoy = Authority::root("Issuing", key(6)?, |_| {})?;
    let meaning =
        "Between the two, the signer put a certificate that has the issuer's name, and signed nothing.";
    add_rejected("decoy-between", meaning, &[&leaf, &decoy.der, &issuing.der], root, signature_error);
    let broken = raw_extension(&[2, 5, 29, 35], false, "0501")?;
    let decoy = Authority::root("Root", key(6)?, |decoy| decoy.custom_extensions = vec![broken])?;
    let meaning =
        "One with the anchor's name at the end. Not all parsers take it: an extension is malformed.";
    add_rejected("decoy-at-end", meaning, &[&alice, &decoy.der], root, signature_error);
    let forger = Authority::root("Forger", key(6)?, |_| {})?;
    let decoy = forger.issue(&authority_parameters("Root"), &root.key)?;
    let meaning =
        "One with the anchor's name and key, from another authority: each is signed by the next one's key.";
    add_rejected("decoy-with-key", meaning, &[&alice, &decoy, &forger.der], root, &off_path_error(1));
    let meaning = "Behind the anchor nothing is vouched for.";
    add_rejected("behind-anchor", meaning, &[&leaf, &issuing.der, &root.der], &issuing, &off_path_error(2));
    let extended = |year| Authority::root("Root", key(1)?, |root| root.not_after = date_time_ymd(year, 1, 1));
    let (sooner, later) = (extended(2050)?, extended(2051)?);
    let meaning = "Two certificates for one name and key.";
    add_rejected("key-twice", meaning, &[&alice, &sooner.der, &later.der], root, &off_path_error(2));
    Ok(())
}
