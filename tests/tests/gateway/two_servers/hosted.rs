//! A hosted mail service routes its tenant's mail to the connector, and relays the gateway's mail.

use std::os::unix::fs::PermissionsExt as _;

use fairpost_tests::postfix::{MailServer, PASSWORD, reserve_ports};
use fairpost_tests::{Cluster, Settings};
use serde_json::Value;

use super::{ANNA, BEN, start_resolver, wait_for_mail, without_gateway};
use crate::site::TestProvider;

#[tokio::test(flavor = "multi_thread")]
async fn a_hosted_mail_service_sends_and_relays() {
    let (base, _reserved) = reserve_ports(3).unwrap();
    let [connector, listen, smtps_port] = [1, 2, 3].map(|number| base + number);
    let host = MailServer::start_with("host", |server| {
        let submissions = format!(
            "127.0.0.1:{smtps_port} inet n - n - - smtpd -o smtpd_tls_wrappermode=yes -o smtpd_sasl_auth_enable=yes \
             -o smtpd_sasl_type=dovecot -o smtpd_sasl_path=private/auth -o smtpd_sasl_mechanism_filter=login\n"
        );
        server.edit("postfix/master.cf", |master| without_gateway(master).replace("=reject_sender_login_mismatch", "=") + &submissions)?;
        // OpenDKIM verifies only mail from outside its InternalHosts.
        server.edit("postfix/main.cf", |main| {
            main.replace("example.com, example.net", "example.com").replace("mx.example.org", "host.example")
                .replace("error:5.1.2 nothing leaves this test", &format!("smtp:[127.0.0.1]:{connector}"))
                + "smtp_bind_address = 127.0.0.2\nsmtp_tls_security_level = encrypt\n"
        })
    }).await.unwrap();
    let own_server = MailServer::start_with("fairpost", |server| {
        let port = server
            .shipped_config("master-connector.cf")?
            .replace("\n10588", &format!("\n127.0.0.1:{connector}"))
            .replace("10029", &listen.to_string())
            .replace("/etc/postfix", &server.path("").display().to_string());
        let keys = std::fs::read_to_string(host.path("dkim/keys"))?;
        server.edit("dkim/keys", |own_server| own_server + &keys)?;
        server.edit("fairpost-connector-domains", |_| "example.org OK\n".to_owned())?;
        server.edit("postfix/master.cf", |master| master + &port)
    })
    .await
    .unwrap();
    let settings =
        format!("connector = {{ listen = '127.0.0.1:{listen}', host = 'localhost', secrets = {{}} }}");
    let mut provider = TestProvider::start_on(
        Cluster::start(Settings::default()).await.unwrap(),
        own_server,
        &settings,
        vec![],
    )
    .await;
    provider.gateway.wait_ready().await;
    // Without a key directory, `check` looks up no public name.
    let directory = provider.postfix.ports.spare[2];
    provider.edit(&format!("[directory]\nlisten = '{directory}'"), "");
    provider
        .edit(&format!("directories = {{ 'example.net' = 'http://{directory}' }}"), "ask_providers = false");
    provider.edit("[relay]", &format!("[relay]\nresolver = '{}'", start_resolver().await));

    only_the_tenant_sends(&provider, &host, connector).await;
    every_domain_is_signed_or_check_fails(&mut provider).await;
    the_relay_needs_tls_and_a_login(&provider, &host, smtps_port).await;
}

async fn restart(provider: &TestProvider) {
    provider.gateway.kill();
    provider.gateway.launch();
    provider.gateway.wait_ready().await;
}

/// Runs `check`, and asserts the level and a part of its last finding about each subject.
async fn assert_check_finds(provider: &TestProvider, expected: &[(&str, &str, &str)]) {
    let postfix = provider.postfix.path("postfix").display().to_string();
    let output =
        provider.command(&["check", "--all", "-o", "json", "--timeout", "60", "--postfix", &postfix]).await;
    let report: Value = serde_json::from_slice(&output.out).unwrap_or_else(|_| panic!("{output:?}"));
    for (subject, level, text) in expected {
        let finding = report["checks"]
            .as_array()
            .unwrap()
            .iter()
            .rfind(|candidate| candidate["subject"] == *subject)
            .unwrap();
        assert!(
            finding["level"] == *level && finding["found"].as_str().unwrap().contains(text),
            "{text}: {finding}"
        );
    }
}

async fn only_the_tenant_sends(provider: &TestProvider, host: &MailServer, connector: u16) {
    let output =
        String::from_utf8(provider.command(&["domain", "--connector", "example.org"]).await.out).unwrap();
    let line_from = |prefix: &str| output[output.find(prefix).unwrap()..].lines().next().unwrap();
    provider.edit("secrets = {}", &format!("secrets = {{ {} }}", line_from("\"example.org\" =")));
    restart(provider).await;
    let secret = &format!("X-{}", line_from("Fairpost-Connector: "));
    let mail =
        format!("{secret}\r\nFrom: {ANNA}\r\nTo: {BEN}\r\nSubject: [certified] Notice\r\n\r\nText\r\n");
    let (signing, unsigned) = (host.ports.outbound_relay, host.ports.reinjection);

    // Another tenant replays a signed mail, or has the secret but only a forged signature.
    host.swaks(signing, ANNA, &[BEN], &mail.replace(secret, "X-Fairpost-Connector: guess"), &[])
        .await
        .unwrap();
    wait_for_mail(&provider.postfix, ANNA, "Status: 5.7.1").await;
    let forged_headers = "Authentication-Results: other; dkim=pass header.d=example.org\r\n\
                   DKIM-Signature: v=1; a=rsa-sha256; d=example.org; s=host; h=From; bh=AAAA; b=AAAA\r\n";
    host.swaks(unsigned, ANNA, &[BEN], &format!("{forged_headers}{mail}"), &[]).await.unwrap();
    wait_for_mail(&provider.postfix, ANNA, "no valid DKIM signature").await;
    for (from, arguments) in [(ANNA, &[][..]), ("eve@example.net", &["--tls"])] {
        assert!(
            host.swaks(([127, 0, 0, 1], connector).into(), from, &[BEN], &mail, arguments).await.is_err()
        );
    }

    host.swaks(signing, "SRS0=k3Zp=QX=example.org=anna@mx.example.org", &[BEN], &mail, &[]).await.unwrap();
    wait_for_mail(&provider.postfix, BEN, "Subject: Certified mail from anna@example.org").await;
    wait_for_mail(&provider.postfix, ANNA, "Subject: Sent: [certified] Notice").await;
    assert_eq!(provider.postfix.mailbox(BEN).len(), 1);
}

async fn every_domain_is_signed_or_check_fails(provider: &mut TestProvider) {
    assert_check_finds(
        provider,
        &[
            ("example.org", "ok", "is signed"),
            ("example.com", "failure", "is signed, but the DNS has no key"),
            ("connector.listen", "ok", "requires TLS"),
        ],
    )
    .await;
    provider.postfix.reconfigure_opendkim("*=fairpost", "example.org=fairpost").await.unwrap();
    provider.postfix.edit("postfix/master.cf", |master| master.replace("IGNORE", "INFO")).unwrap();
    assert_check_finds(
        provider,
        &[("example.com", "failure", "is not signed"), ("connector.listen", "failure", "forge")],
    )
    .await;
}

async fn the_relay_needs_tls_and_a_login(provider: &TestProvider, host: &MailServer, smtps_port: u16) {
    for (name, password) in [("right", PASSWORD), ("wrong", "guess")] {
        host.edit(name, |_| format!("{password}\r\n")).unwrap();
        std::fs::set_permissions(host.path(name), std::fs::Permissions::from_mode(0o600)).unwrap();
    }
    let (submission, plain, mut current_settings) =
        (host.ports.customer_submission.port(), host.ports.public_smtp.port(), "[relay]".to_owned());
    for (address, tls, password, level, text) in [
        (format!("localhost:{plain}"), "starttls", "right", "failure", "does not offer STARTTLS"),
        (format!("127.0.0.1:{submission}"), "starttls", "right", "failure", "not valid for name"),
        (format!("localhost:{smtps_port}"), "implicit", "right", "ok", ""),
        (format!("localhost:{submission}"), "starttls", "wrong", "failure", "535"),
    ] {
        let (ca, password) = (host.path("tls.crt"), host.path(password));
        let next_settings = format!(
            "[relay]\nhost = '{address}'\ntls = '{tls}'\nca_file = {ca:?}\nusername = 'gateway@example.org'\n\
             password_file = {password:?}"
        );
        provider.edit(&current_settings, &next_settings);
        current_settings = next_settings;
        assert_check_finds(provider, &[("relay.host", level, text)]).await;
    }
    provider.edit("/wrong", "/right");
    restart(provider).await;
    provider
        .postfix
        .submit(ANNA, &["bea@example.com"], &format!("From: {ANNA}\r\nSubject: Hi\r\n\r\nText\r\n"))
        .await
        .unwrap();
    assert!(wait_for_mail(host, "bea@example.com", "message.fairpost").await.contains("with ESMTPSA"));
}
