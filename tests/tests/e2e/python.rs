//! Tests the Python example in `client/python`, which is based only on Fairpost's documentation. It must open mails and
//! fetch proofs on a real cluster, and agree with the Rust code on test vectors and damaged proofs.

mod damage;
mod pinned;
mod runner;

use std::collections::BTreeMap;
use std::fs;
use std::io::{Cursor, Read as _};
use std::path::Path;

use fairpost::SealedMail;
use fairpost::client::Error;
use fairpost_proto::ids::{Protocol, Span, Verdict};
use fairpost_proto::proof::{Claim, Proof};
use fairpost_proto::threshold_signing::Token;
use fairpost_proto::trust::Trust;
use fairpost_proto::verify::{self, ContentCheck};
use fairpost_tests::{Cluster, Parties, Settings, open, prove, run, test_mail};
use serde_json::Value;

use damage::Case;
use runner::Python;

const HOUR: Span = Span::from_seconds(3600);

/// Returns the options for a party's identity and trust file.
fn party_args(name: &str) -> String {
    format!("--identity {name}.id --cluster cluster.trust")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: needs pip"]
async fn the_python_example_agrees_with_the_test_vectors() {
    let python = Python::ready().await;
    let folder = runner::root().join("proto/vectors");
    let output = python.run(&["check.py".as_ref(), "vectors".as_ref(), folder.as_os_str()], &folder).await;
    let results: Value = serde_json::from_slice(&output.out).unwrap_or_else(|_| panic!("{}", output.err));
    assert_eq!(results["wrong"], Value::Array(vec![]), "{}", output.err);
    assert_eq!(output.code, Some(0), "{}", output.err);
    // The example has checked every vector of each file that it reads.
    let vector_counts: BTreeMap<String, usize> = serde_json::from_value(results["files"].clone()).unwrap();
    for (file, count) in &vector_counts {
        let vectors: Vec<Value> = serde_json::from_slice(&fs::read(folder.join(file)).unwrap()).unwrap();
        assert_eq!((*count, vectors.is_empty()), (vectors.len(), false), "{file}");
    }
    let sum: usize = vector_counts.values().sum();
    assert!(vector_counts.len() >= 21 && sum >= 950, "only {sum} vectors in {} files", vector_counts.len());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: needs pip"]
async fn the_cddl_describes_the_valid_vectors() {
    let python = Python::ready().await;
    let folder = runner::root().join("proto/vectors");
    let output = python.run(&["check.py".as_ref(), "cddl".as_ref(), folder.as_os_str()], &folder).await;
    let results: Value = serde_json::from_slice(&output.out).unwrap_or_else(|_| panic!("{}", output.err));
    assert_eq!(results["wrong"], Value::Array(vec![]), "{}", output.err);
    assert_eq!(output.code, Some(0), "{}", output.err);
    let rules: BTreeMap<String, usize> = serde_json::from_value(results["rules"].clone()).unwrap();
    assert!(rules.len() >= 30, "only {rules:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: needs pip"]
async fn the_python_example_redeems_opens_and_verifies_on_a_real_cluster() {
    let python = Python::ready().await;
    let cluster = Cluster::start(Settings::default()).await.unwrap();
    let people = Parties::new(&cluster).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let work_dir = folder.path();
    fs::copy(cluster.path().join("cluster.trust"), work_dir.join("cluster.trust")).unwrap();
    people.sender.create(&work_dir.join("sender.id")).unwrap();
    people.recipient.create(&work_dir.join("recipient.id")).unwrap();

    let mut cases = Vec::new();
    for protocol in [Protocol::Cmp1, Protocol::Cmp2] {
        cases.push(check_release(&python, &cluster, &people, protocol, work_dir).await);
    }
    check_tampered_mail(&python, &cluster, &people, work_dir).await;
    cases.push(check_refusal(&python, &cluster, &people, work_dir).await);
    cases.push(check_fraud(&python, &cluster, &people, work_dir).await);
    check_sealing(&python, &cluster, &people, work_dir).await;
    check_pinning(&python, &cluster, work_dir).await;
    pinned::the_shown_certificate_is_a_root(&python, &cluster, work_dir).await;
    pinned::services_are_listed_by_reflection_v1alpha(&cluster).await;
    check_verifiers_agree(&python, &cluster.trust, &damage::damaged_cases(&cases), work_dir).await;
}

/// Seals a mail, and writes its sealed part to the file `sealed` in `work_dir`.
fn seal(cluster: &Cluster, people: &Parties, protocol: Protocol, work_dir: &Path) -> (SealedMail, Vec<u8>) {
    let mut sealed = people.seal(cluster, protocol, HOUR).unwrap();
    let mut part = Vec::new();
    sealed.part().unwrap().read_to_end(&mut part).unwrap();
    fs::write(work_dir.join("sealed"), &part).unwrap();
    (sealed, part)
}

async fn check_release(
    python: &Python,
    cluster: &Cluster,
    people: &Parties,
    protocol: Protocol,
    work_dir: &Path,
) -> Case {
    let (sealed, part) = seal(cluster, people, protocol, work_dir);
    let token = python.example(0, &format!("redeem {} sealed", party_args("recipient")), work_dir).await;
    let token = Token::parse(&hex::decode(String::from_utf8(token).unwrap().trim()).unwrap()).unwrap();
    let (trust, exchange) = (&cluster.trust, sealed.exchange());
    verify::check_token(&trust.public_key(), trust.cluster(), Verdict::Released, exchange, &token).unwrap();

    let opened = python.example(0, &format!("open {} sealed", party_args("recipient")), work_dir).await;
    assert_eq!(opened, test_mail(), "byte for byte");
    // Only the recipient accepts.
    python.example(1, &format!("open {} sealed", party_args("sender")), work_dir).await;

    let proof = python.example(0, &format!("proof {} sealed", party_args("sender")), work_dir).await;
    fs::write(work_dir.join("proof"), &proof).unwrap();
    let parsed = Proof::parse(&proof).unwrap();
    let report = verify::verify_with_mail(&parsed, trust, Cursor::new(&part), std::io::sink()).unwrap();
    assert_eq!(report.opening, ContentCheck::Shown { bytes: test_mail().len() as u64 });
    python.example(0, "verify --cluster cluster.trust --mail sealed proof", work_dir).await;
    python.example(5, "verify --cluster cluster.trust proof", work_dir).await;
    python.example(4, "verify --cluster cluster.trust --mail sealed sealed", work_dir).await;
    Case { name: protocol.to_string(), proof, mail: part }
}

/// The example signs no receipt for a mail that differs from what its sender signed.
async fn check_tampered_mail(python: &Python, cluster: &Cluster, people: &Parties, work_dir: &Path) {
    let (sealed, mut part) = seal(cluster, people, Protocol::Cmp2, work_dir);
    *part.last_mut().unwrap() ^= 1;
    fs::write(work_dir.join("sealed"), &part).unwrap();
    python.example(1, &format!("redeem {} sealed", party_args("recipient")), work_dir).await;
    let client = cluster.client(0).unwrap();
    assert!(client.status(&people.sender, &sealed).await.unwrap().is_none(), "no receipt was submitted");
}

async fn check_refusal(python: &Python, cluster: &Cluster, people: &Parties, work_dir: &Path) -> Case {
    let (sealed, part) = seal(cluster, people, Protocol::Cmp2, work_dir);
    let client = cluster.client(0).unwrap();
    client.refuse(&people.recipient, &sealed).await.unwrap();
    let stdout = python.example(1, &format!("open {} sealed", party_args("recipient")), work_dir).await;
    assert_eq!(stdout, b"", "nothing of a refused mail is written");
    let proof = python.example(0, &format!("proof {} sealed", party_args("sender")), work_dir).await;
    let report = verify::verify(&Proof::parse(&proof).unwrap(), &cluster.trust).unwrap();
    assert_eq!(report.verdict, Verdict::Refused);
    Case { name: "refused".into(), proof, mail: part }
}

async fn check_fraud(python: &Python, cluster: &Cluster, people: &Parties, work_dir: &Path) -> Case {
    let client = cluster.client(0).unwrap();
    let mut fraud = people.seal_fraudulent(cluster, Protocol::Cmp2, b"not what was promised").unwrap();
    let Err(Error::Fraud(caught)) = client.open(&people.recipient, &mut fraud.mail).await else {
        panic!("the garbage was opened")
    };
    fs::write(work_dir.join("sealed"), &fraud.part).unwrap();
    let garbage = python.example(6, &format!("open {} sealed", party_args("recipient")), work_dir).await;
    assert_eq!(garbage, b"", "nothing of the fraudulent content is written");
    Case { name: "fraud".into(), proof: caught.proof.unwrap().to_bytes(), mail: fraud.part }
}

/// A mail that the example seals opens with the Rust SDK, and its sender gets the proof.
async fn check_sealing(python: &Python, cluster: &Cluster, people: &Parties, work_dir: &Path) {
    fs::write(work_dir.join("recipient.card"), people.recipient.card(fairpost::now()).unwrap()).unwrap();
    let client = cluster.client(0).unwrap();
    // A full last chunk is easily marked wrongly. The mail is preceded by 32 bytes of salt.
    for (protocol, length) in [("cmp1", 2 * 65_536 - 32), ("cmp2", 100_000)] {
        let letter: Vec<u8> = test_mail().into_iter().cycle().take(length).collect();
        fs::write(work_dir.join("letter"), &letter).unwrap();
        let line = format!("seal {} --to recipient.card --protocol {protocol} letter", party_args("sender"));
        let part = python.example(0, &line, work_dir).await;
        let mut sealed = SealedMail::read(part.as_slice()).unwrap();
        assert!(open(&client, people, &mut sealed).await.unwrap() == letter, "{protocol}");
        let report = prove(&client, people, &mut sealed).await.unwrap();
        assert_eq!(report.opening, ContentCheck::Shown { bytes: length as u64 });
    }
}

/// The example rejects a server whose identity is not the pinned one.
async fn check_pinning(python: &Python, cluster: &Cluster, work_dir: &Path) {
    let [first, second, ..] = cluster.trust.view().members() else { panic!("expected at least two members") };
    for (key, code) in [(&first.identity, 0), (&second.identity, 1)] {
        let (host, port) = first.address.rsplit_once(':').unwrap();
        let script = format!(
            "from fairpost_example import tls\n\
             tls.pinned_certificate({host:?}, {port}, bytes.fromhex({:?}))",
            hex::encode(key.as_bytes())
        );
        let output = python.run(&["-c".as_ref(), script.as_ref()], work_dir).await;
        assert_eq!(output.code, Some(code), "{}", output.err);
        assert_eq!(output.err.contains("the signature is not by this key"), code != 0, "{}", output.err);
    }
}

/// Whether the Rust verifier accepts a proof, with or without its mail.
fn rust_accepts(case: &Case, with_mail: bool, trust: &Trust) -> bool {
    let Ok(proof) = Proof::parse(&case.proof) else { return false };
    if with_mail {
        return verify::verify_with_mail(&proof, trust, Cursor::new(&case.mail), std::io::sink()).is_ok();
    }
    // A fraud proof cannot be accepted without the mail.
    proof.claim == Claim::Verdict && verify::verify(&proof, trust).is_ok()
}

/// Checks that the Rust and Python verifiers and `fairpost verify` agree on each case, with and without the mail.
async fn check_verifiers_agree(python: &Python, trust: &Trust, cases: &[Case], work_dir: &Path) {
    let folder = work_dir.join("cases");
    fs::create_dir(&folder).unwrap();
    let mut rust_results = BTreeMap::new();
    for (index, case) in cases.iter().enumerate() {
        for with_mail in [true, false] {
            let name = format!("{index:05}-{}-{}", if with_mail { "shown" } else { "unseen" }, case.name);
            let (proof, mail) = (folder.join(format!("{name}.proof")), folder.join(format!("{name}.mail")));
            fs::write(&proof, &case.proof).unwrap();
            let mut args = vec!["verify".into(), "--cluster".into(), work_dir.join("cluster.trust"), proof];
            if with_mail {
                fs::write(&mail, &case.mail).unwrap();
                args.extend(["--mail".into(), mail]);
            }
            let accepted = rust_accepts(case, with_mail, trust);
            // The content is checked last. Nearly all cases fail earlier, and running the command for them would be
            // slow.
            if Proof::parse(&case.proof).is_ok_and(|proof| verify::verify(&proof, trust).is_ok()) {
                let output = run("fairpost", args, b"").await.unwrap();
                assert_eq!(matches!(output.code, Some(0 | 5 | 6)), accepted, "{name}: {output:?}");
            }
            rust_results.insert(name, accepted);
        }
    }
    let args = ["check.py".as_ref(), "judge".as_ref(), "cluster.trust".as_ref(), folder.as_os_str()];
    let output = python.run(&args, work_dir).await;
    assert_eq!(output.code, Some(0), "{}", output.err);
    let mut python_results = BTreeMap::new();
    for line in String::from_utf8(output.out).unwrap().lines() {
        let result: Value = serde_json::from_str(line).unwrap();
        let name = result["name"].as_str().unwrap().to_owned();
        assert_eq!(result["accepted"].as_bool(), rust_results.get(&name).copied(), "{result}");
        python_results.insert(name, result["accepted"].as_bool().unwrap());
    }
    assert_eq!(python_results, rust_results);
    let accepted = rust_results.values().filter(|accepted| **accepted).count();
    eprintln!("{accepted} of {} proofs are accepted", rust_results.len());
    // The four intact proofs are accepted with and without their mails, except the fraud proof without its mail.
    assert!(accepted >= 7, "{accepted} of {}", rust_results.len());
    assert!(rust_results.len() - accepted > 600, "{accepted} of {}", rust_results.len());
}
