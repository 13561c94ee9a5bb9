//! Both gateways move from CAs without operator IDs to a provider's CAs, while mails are pending.

use std::fs;

use fairpost::SealedMail;
use fairpost_tests::binary;
use serde_json::Value;

use super::obstacles::restart;
use super::providers::{CONTENT, Providers, SENDER};

fn edit_config(providers: &Providers, gateway: &str, old: &str, new: &str) {
    let path = providers.path(&format!("{gateway}/gateway.toml"));
    let text = fs::read_to_string(&path).unwrap();
    assert!(text.contains(old), "{old}: {text}");
    fs::write(path, text.replace(old, new)).unwrap();
}

fn switch_to_new_cas(providers: &Providers, gateway: &str) {
    edit_config(
        providers,
        gateway,
        "\ndata =",
        "\nauthority = 'next-ca'\nconfirming_authorities = ['ca']\ndata =",
    );
    edit_config(providers, gateway, "\"recipient-ca\"", "'next-recipient-ca'");
}

#[track_caller]
fn assert_check_reports(providers: &Providers, gateway: &str, expected: &str) {
    let config = format!("{gateway}/gateway.toml");
    let arguments = ["check", "--all", "--timeout", "60", "--postfix", "none", "--config", &config];
    let report =
        String::from_utf8(providers.command(&binary("fairpost-gateway"), &arguments).stdout).unwrap();
    assert!(report.contains(expected), "{report}");
}

pub(super) async fn sealed_mail(providers: &Providers, recipient: &str) -> SealedMail {
    SealedMail::read(providers.wait_for_mail(recipient, &["message.fairpost"]).await.as_bytes()).unwrap()
}

/// Accepts at both providers, and returns the report of `fairpost verify` on the sender's certificate.
async fn accept(providers: &Providers, recipient: &str, (link, login): (String, String), ca: &str) -> Value {
    providers.post(&format!("{link}/accept"), &login, 200, "not confirmed yet");
    let (page, code) = providers.confirmation_link_and_code(recipient).await;
    providers.post(&page, &format!("code={code}&choice=accept"), 200, "that you accept");
    providers.post(&format!("{link}/accept"), &login, 200, CONTENT);
    let sender = sealed_mail(providers, recipient).await.terms().sender.address.to_string();
    fs::write(providers.path("last.pdf"), providers.certificate_for(&sender, recipient).await).unwrap();
    let confirmer = providers.fingerprint(ca);
    let line =
        format!("verify -o json --cluster first/cluster.trust --require-confirmer {confirmer} last.pdf");
    serde_json::from_str(&providers.succeed(binary("fairpost"), &line)).unwrap()
}

async fn add_new_cas(providers: &mut Providers) {
    let mut certificates_pem = Vec::new();
    for gateway in ["first", "second"] {
        for ca in ["next-ca", "next-recipient-ca"] {
            let flags = format!("--config {gateway}/gateway.toml --operator {gateway}.example");
            providers.succeed(
                binary("fairpost-gateway"),
                &format!("ca --dir {gateway}/{ca} --name {gateway} {flags}"),
            );
            certificates_pem.extend(fs::read(providers.path(&format!("{gateway}/{ca}/ca.crt"))).unwrap());
        }
    }
    let file = providers.path("next.pem");
    fs::write(&file, certificates_pem).unwrap();
    Box::pin(providers.cluster.reconfigure(&["authority", "add", &file])).await.unwrap();
    providers.cluster.wait_for_epoch(2).await.unwrap();
    providers.save_trust();
}

pub(super) async fn pending_mails_survive(providers: &mut Providers) {
    let pending = providers.log_in("ida@example.net", "").await;
    providers.send("jan@example.net", "").await;
    Box::pin(add_new_cas(providers)).await;
    let providers = &*providers;

    switch_to_new_cas(providers, "first");
    assert_check_reports(
        providers,
        "first",
        "with its CA \"Certified mail of example.com\" (no operator ID)",
    );
    let new_fingerprints = format!("fingerprints = ['{}', ", providers.fingerprint("second/next-ca"));
    edit_config(providers, "first", "fingerprints = [", &new_fingerprints);
    assert_check_reports(providers, "first", "does not use a CA that suits");
    switch_to_new_cas(providers, "second");
    tokio::join!(restart(&providers.first), restart(&providers.second));
    assert_check_reports(providers, "first", "has a trusted CA that suits");
    assert_check_reports(providers, "second", "the CAs can confirm");

    let login = providers.log_in("kim@example.net", "").await;
    let report = Box::pin(accept(providers, "kim@example.net", login, "second/next-ca")).await;
    assert_eq!(report["identification"]["sender"]["ca"]["operator_id"], "first.example");
    let (old, new) =
        (sealed_mail(providers, "jan@example.net").await, sealed_mail(providers, "kim@example.net").await);
    assert_eq!(old.terms().sender.key, new.terms().sender.key);

    Box::pin(accept(providers, "ida@example.net", pending, "second/ca")).await;
    let withdraw = format!("mail withdraw --config first/gateway.toml {}", old.terms().exchange());
    providers.succeed(binary("fairpost-gateway"), &withdraw);
    assert!(providers.pdf_text(&providers.certificate("jan@example.net").await).contains("Withdrawn"));
}

pub(super) fn successors_keep_the_operator_id(providers: &Providers) {
    let (program, line) =
        (binary("fairpost-gateway"), "ca --config first/gateway.toml --dir third --name Third");
    let other_operator_arguments: Vec<_> = line.split(' ').chain(["--operator", "other.example"]).collect();
    let refusal = String::from_utf8(providers.command(&program, &other_operator_arguments).stderr).unwrap();
    assert!(refusal.contains("two providers"), "{refusal}");
    assert!(providers.succeed(&program, line).contains("operator ID first.example"));
}

pub(super) async fn new_customers_stay_unnamed(providers: &Providers) {
    edit_config(providers, "first", "customers = [", "customers = ['clinic.example', 'example.net', ");
    edit_config(providers, "first", &format!(", '{}'", providers.confirmer_fingerprint()), "");
    edit_config(providers, "second", "customers = [", "customers = ['clinic.example', ");
    tokio::join!(restart(&providers.first), restart(&providers.second));

    let (sender, recipient) = ("office@example.net", "lea@example.net");
    let mail =
        format!("From: {sender}\r\nTo: {recipient}\r\nFairpost-Confirmer: second\r\n\r\n{CONTENT}\r\n");
    providers.postfix.submit(sender, &[recipient], &mail).await.unwrap();
    let login = providers.log_in_at(providers.link(recipient).await, recipient).await;
    Box::pin(accept(providers, recipient, login, "second/next-ca")).await;
    fs::create_dir(providers.path("embedded")).unwrap();
    providers.succeed("pdfdetach", "-saveall -o embedded last.pdf");
    let mut evidence = providers.pdf_text(&fs::read(providers.path("last.pdf")).unwrap());
    for file in fs::read_dir(providers.path("embedded")).unwrap() {
        evidence += &String::from_utf8_lossy(&fs::read(file.unwrap().path()).unwrap());
    }
    assert!(evidence.contains("postmaster@second.example") && !evidence.contains("clinic"));

    // The first provider can no longer tell that the second one serves this recipient.
    let (link, login) = providers.log_in("max@example.com", "").await;
    providers.post(&format!("{link}/accept"), &login, 503, "has not been recorded");
    providers.wait_for_mail(SENDER, &["max@example.com", "its own customers"]).await;
}
