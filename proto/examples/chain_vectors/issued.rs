//! Generates certificates as corporate CAs issue them, most with RSA. It uses `openssl`, because rcgen supports fewer
//! signature algorithms.

use std::path::PathBuf;
use std::process::{self, Command};
use std::{env, fs};

use crate::make::{Outcome, Vectors};

/// Alice's key, whose seed is 32 times 10, as in the other vectors (RFC 8410 §7).
const ALICE_KEY: &str =
    "302e020100300506032b6570042204200a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a";

/// How an authority signs: the options for its key, and for its signatures.
struct Signing(&'static str, &'static str, &'static str, &'static [&'static str], &'static [&'static str]);

const PSS: [&str; 4] = ["-sigopt", "rsa_padding_mode:pss", "-sigopt", "rsa_pss_saltlen:digest"];

const SIGNINGS: &[Signing] = &[
    Signing("rsa-2048-sha256", "RSA with SHA-256.", "", &["rsa:2048"], &["-sha256"]),
    Signing("rsa-3072-sha384", "RSA with SHA-384.", "", &["rsa:3072"], &["-sha384"]),
    Signing("rsa-4096-sha512", "RSA with SHA-512.", "", &["rsa:4096"], &["-sha512"]),
    Signing("rsa-8192-sha256", "The largest key.", "", &["rsa:8192"], &["-sha256"]),
    Signing(
        "pss-sha256",
        "RSASSA-PSS with SHA-256.",
        "",
        &["rsa:2048"],
        &["-sha256", PSS[0], PSS[1], PSS[2], PSS[3]],
    ),
    Signing(
        "pss-sha384",
        "RSASSA-PSS with SHA-384.",
        "",
        &["rsa:2048"],
        &["-sha384", PSS[0], PSS[1], PSS[2], PSS[3]],
    ),
    Signing(
        "pss-sha512",
        "RSASSA-PSS with SHA-512.",
        "",
        &["rsa:2048"],
        &["-sha512", PSS[0], PSS[1], PSS[2], PSS[3]],
    ),
    Signing(
        "pss-other-salt",
        "A salt that is not as long as the digest.",
        "InvalidSignatureForPublicKey",
        &["rsa:2048"],
        &["-sha256", PSS[0], PSS[1], PSS[2], "rsa_pss_saltlen:20"],
    ),
    Signing("rsa-sha1", "SHA-1 does not count.", "InvalidSignatureForPublicKey", &["rsa:2048"], &["-sha1"]),
];

/// What openssl puts into certificates: sections for authorities, for members of a public authority, and of a domain's.
const PROFILES: &str = "
[req]
distinguished_name = none
[none]
[root]
basicConstraints = critical, CA:TRUE
keyUsage = critical, keyCertSign, cRLSign
subjectKeyIdentifier = hash
[plain]
subjectAltName = email:alice@example.org
[issuing]
basicConstraints = critical, CA:TRUE, pathlen:0
keyUsage = critical, digitalSignature, keyCertSign, cRLSign
extendedKeyUsage = clientAuth, emailProtection
subjectKeyIdentifier = hash
authorityKeyIdentifier = keyid
certificatePolicies = 2.5.29.32.0
crlDistributionPoints = URI:http://crl.example.com/root.crl
authorityInfoAccess = caIssuers;URI:http://crt.example.com/root.crt, OCSP;URI:http://ocsp.example.com
[public]
basicConstraints = critical, CA:FALSE
keyUsage = critical, digitalSignature, keyEncipherment
extendedKeyUsage = emailProtection, clientAuth
subjectKeyIdentifier = hash
authorityKeyIdentifier = keyid
subjectAltName = email:Alice@Example.org
certificatePolicies = 2.23.140.1.5.1.2, 1.3.6.1.4.1.6449.1.2.1.10.5
crlDistributionPoints = URI:http://crl.example.com/mail.crl
authorityInfoAccess = caIssuers;URI:http://crt.example.com/mail.crt, OCSP;URI:http://ocsp.example.com
[domain_root]
basicConstraints = critical, CA:TRUE
keyUsage = digitalSignature, keyCertSign, cRLSign
subjectKeyIdentifier = hash
1.3.6.1.4.1.311.21.1 = ASN1:INTEGER:0
[domain_issuing]
basicConstraints = critical, CA:TRUE
keyUsage = digitalSignature, keyCertSign, cRLSign
subjectKeyIdentifier = hash
authorityKeyIdentifier = keyid
1.3.6.1.4.1.311.21.1 = ASN1:INTEGER:0
1.3.6.1.4.1.311.20.2 = ASN1:BMPSTRING:SubCA
nameConstraints = critical, permitted;email:example.org, permitted;email:.example.org, permitted;dirName:tree
[tree]
1.DC = org
2.DC = example
[domain]
1.3.6.1.4.1.311.21.7 = ASN1:SEQUENCE:template
extendedKeyUsage = 1.3.6.1.4.1.311.10.3.4, emailProtection, clientAuth
keyUsage = critical, digitalSignature, keyEncipherment
1.3.6.1.4.1.311.21.10 = ASN1:SEQUENCE:applications
1.2.840.113549.1.9.15 = ASN1:SEQUENCE:capabilities
subjectKeyIdentifier = hash
authorityKeyIdentifier = keyid
crlDistributionPoints = URI:ldap:///CN=Issuing
subjectAltName = otherName:1.3.6.1.4.1.311.20.2.3;UTF8:alice@example.org, email:alice@example.org
1.3.6.1.4.1.311.25.2 = ASN1:SEQUENCE:sid
[template]
id = OID:1.3.6.1.4.1.311.21.8.16777215.8534134.3948711.11993867.10157344.77.1.28
major = INTEGER:100
minor = INTEGER:5
[applications]
mail = SEQUENCE:application
[application]
id = OID:1.3.6.1.5.5.7.3.4
[capabilities]
aes = SEQUENCE:aes
[aes]
id = OID:2.16.840.1.101.3.4.1.42
[sid]
id = EXPLICIT:0,SEQUENCE:sid_value
[sid_value]
id = OID:1.3.6.1.4.1.311.25.2.1
value = EXPLICIT:0,FORMAT:ASCII,OCTETSTRING:S-1-5-21-1004336348-1177238915-682003330-1104
";

/// A folder in which openssl works.
struct Desk(PathBuf);

impl Drop for Desk {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

impl Desk {
    fn new() -> Outcome<Self> {
        let desk = Self(env::temp_dir().join(format!("chain-vectors-{}", process::id())));
        fs::create_dir_all(&desk.0)?;
        Ok(desk)
    }

    fn run(&self, words: &[&str]) -> Outcome<()> {
        // The vectors are judged at a fixed time, and OpenSSL 3.0 issues certificates only from now on.
        let output = Command::new("faketime")
            .args(["2026-01-01", "openssl"])
            .current_dir(&self.0)
            .args(words)
            .output()?;
        if !output.status.success() {
            return Err(format!("openssl {words:?}: {}", String::from_utf8_lossy(&output.stderr)).into());
        }
        Ok(())
    }

    fn der(&self, name: &str) -> Outcome<Vec<u8>> {
        self.run(&["x509", "-in", name, "-outform", "DER", "-out", "der"])?;
        Ok(fs::read(self.0.join("der"))?)
    }

    /// An authority that signed itself, in NAME.crt and NAME.key.
    fn root(&self, [name, subject, profile]: [&str; 3], key: &[&str], signing: &[&str]) -> Outcome<Vec<u8>> {
        let (crt, private) = (format!("{name}.crt"), format!("{name}.key"));
        let words = ["req", "-x509", "-config", "profiles", "-nodes", "-days", "9000", "-subj", subject];
        let files = ["-extensions", profile, "-out", &crt, "-keyout", &private, "-newkey"];
        self.run(&[&words[..], &files, key, signing].concat())?;
        self.der(&crt)
    }

    /// The certificate NAME.crt for the key NAME.key, issued by another one.
    fn issue(&self, issuer: &str, [name, subject, profile]: [&str; 3], signing: &[&str]) -> Outcome<Vec<u8>> {
        let (crt, private) = (format!("{name}.crt"), format!("{name}.key"));
        let words = ["req", "-new", "-config", "profiles", "-subj", subject, "-key", &private, "-out", "csr"];
        self.run(&words)?;
        let (ca, ca_key) = (format!("{issuer}.crt"), format!("{issuer}.key"));
        let words =
            ["x509", "-req", "-in", "csr", "-CA", &ca, "-CAkey", &ca_key, "-days", "8000", "-out", &crt];
        let profile =
            ["-extfile", "profiles", "-extensions", profile, "-set_serial", "0x5a0000000c1d2e3f4a5b6c7d8e9f"];
        self.run(&[&words[..], &profile, signing].concat())?;
        self.der(&crt)
    }
}

pub(crate) fn issued(chains: &mut Vectors, anchors: &mut Vectors) -> Outcome<()> {
    let desk = Desk::new()?;
    fs::write(desk.0.join("profiles"), PROFILES)?;
    fs::write(desk.0.join("alice.der"), hex::decode(ALICE_KEY)?)?;
    desk.run(&["pkey", "-inform", "DER", "-in", "alice.der", "-out", "alice.key"])?;
    for Signing(name, meaning, error, key, signing) in SIGNINGS {
        let root = desk.root(["root", "/CN=Root", "root"], key, signing)?;
        let alice = desk.issue("root", ["alice", "/CN=Alice", "plain"], signing)?;
        chains.chain(name, meaning, &[&alice], &[&root], error);
        if *name != "pss-other-salt" {
            let meaning = if error.is_empty() {
                *meaning
            } else {
                "A root's signature under itself with SHA-1 is not looked at."
            };
            anchors.anchor(name, meaning, &root, "");
        }
    }
    let small = desk.root(["root", "/CN=Small", "root"], &["rsa:1024"], &["-sha256"])?;
    let error = "algorithm 1.2.840.113549.1.1.1 (RSA) with 1024 bits, not Ed25519";
    anchors.anchor("rsa-1024", "A key that is too small.", &small, error);

    let root = desk.root(["root", "/C=US/O=Public Trust/CN=Root R1", "root"], &["rsa:4096"], &["-sha384"])?;
    let key = ["genpkey", "-algorithm", "RSA", "-pkeyopt", "rsa_keygen_bits:2048", "-out", "issuing.key"];
    desk.run(&key)?;
    let subject = "/C=GB/O=Public Trust/CN=Client Authentication and Secure Email CA";
    let issuing = desk.issue("root", ["issuing", subject, "issuing"], &["-sha384"])?;
    let alice =
        desk.issue("issuing", ["alice", "/emailAddress=alice@example.org", "public"], &["-sha256"])?;
    let meaning = "As a public authority issues certificates for mail.";
    chains.chain("public-authority", meaning, &[&alice, &issuing], &[&root], "");

    let (signing, domain) = ([&["-sha256"][..], &PSS].concat(), "/DC=org/DC=example");
    let names = ["root", &format!("{domain}/CN=example-DC-CA"), "domain_root"];
    let root = desk.root(names, &["rsa:2048"], &signing)?;
    desk.run(&key)?;
    let names = ["issuing", &format!("{domain}/CN=example-ISSUING-CA"), "domain_issuing"];
    let issuing = desk.issue("root", names, &signing)?;
    let names = ["alice", &format!("{domain}/CN=Users/CN=Alice/emailAddress=alice@example.org"), "domain"];
    let alice = desk.issue("issuing", names, &signing)?;
    let meaning = "As a company's domain issues them, with an authority that is bound to its own names.";
    chains.chain("domain-authority", meaning, &[&alice, &issuing], &[&root], "");
    Ok(())
}
