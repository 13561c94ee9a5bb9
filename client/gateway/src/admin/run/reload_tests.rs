//! Tests of what a reload takes over, and what it refuses. Each front end's tests show that it follows.

use fairpost::Address;

use super::*;
use crate::testing::{Provider, send};

const SETTINGS: &str = "customer_directory = 'customers'\ncards.ask_providers = false\napi.listen = '127.0.0.1:0'\n\
                    portal.listen = '127.0.0.1:0'\nportal.url = 'https://send.example.org'\n";

async fn open(provider: &Provider) -> Arc<Gateway> {
    fs::create_dir(provider.folder.path().join("customers")).unwrap();
    provider.gateway_with(SETTINGS).await
}

fn write_customer(provider: &Provider, name: &str, text: impl AsRef<[u8]>) {
    fs::write(provider.folder.path().join("customers").join(name), text).unwrap();
}

#[tokio::test]
async fn a_file_adds_and_removes_a_customer() {
    let (provider, clerk) = (Provider::new(), Address::parse("clerk@xn--bcher-kva.example").unwrap());
    let (gateway, text) =
        (open(&provider).await, "\u{feff}name = 'Bücher'\r\ndays = 9\r\n[portal]\r\ncode = true\r\n");
    write_customer(
        &provider,
        "Bücher.example.toml",
        text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>(),
    );
    for ignored in [".#firm.example.toml", "firm.example.toml~", "logo.png"] {
        write_customer(&provider, ignored, "?");
    }
    assert_eq!(gateway.reload().await.unwrap(), [""; 0]);
    let current = gateway.current();
    let mail = send(&current, clerk.as_str(), "ben@example.net", "Notice").await;
    assert_eq!(mail.expires.distance(mail.created).millis(), 9 * 86_400_000);
    assert_eq!(current.brands.of(Some(&clerk)).displayed_organization().name, "Bücher");
    assert!(current.config.portal_url_for(&clerk).is_some());
    let key = current.customers.identity(&clerk).await.unwrap().key_id();

    fs::remove_file(provider.folder.path().join("customers/Bücher.example.toml")).unwrap();
    gateway.reload().await.unwrap();
    let customers = &current.current().customers;
    assert!(customers.identity(&clerk).await.is_err());
    assert!(customers.with_key(&clerk, key).await.unwrap().is_some(), "the key stays for open mails");
}

#[tokio::test]
async fn wrong_files_are_named_with_their_line() {
    let provider = Provider::new();
    let gateway = open(&provider).await;
    write_customer(&provider, "good.example.toml", "");
    let oidc = "[portal.oidc]\nissuer = 'https://id.example'\nlabel = 'ID'\nclient_id = 'x'\n\
                client_secret_file = 'none'";
    for (text, line) in [
        ("days = ", 2),
        ("dayz = 3", 2),
        ("\ndays = 'many'", 3),
        ("days = 9999", 2),
        ("days = 3\ncolor = 'red'", 3),
        ("time_zone = 'Mars'", 2),
        ("logo = 'missing.png'", 2),
        ("factor = 'sms'", 2),
        ("reminders = ['soon']", 2),
        ("[portal]\ncode = true\ncoed = true", 4),
        ("[portal]\ncode = true\nmailboxes.'office@example.com' = [\n'a@example.com',\n'b@example.net']", 6),
        (oidc, 6),
    ] {
        let expect_refusal = async |file: &str, line: usize| {
            let error = format!("{:#}", gateway.reload().await.unwrap_err());
            assert!(error.contains(file) && error.contains(&format!("line {line}")), "{text}: {error}");
            assert!(Arc::ptr_eq(&gateway, &gateway.current()));
        };
        let main = provider.folder.path().join("gateway.toml");
        provider.config(SETTINGS);
        write_customer(
            &provider,
            "firm.example.toml",
            format!("name = 'Firm'\n{}", text.replace("example.com", "firm.example")),
        );
        expect_refusal("firm.example.toml", line).await;

        write_customer(&provider, "firm.example.toml", "");
        let start = fs::read_to_string(&main).unwrap();
        let tables = text.replace("[portal", "[portal.domains.'example.com'");
        fs::write(&main, format!("{start}[domains.'Example.com']\n{tables}")).unwrap();
        expect_refusal("gateway.toml", start.lines().count() + line).await;
    }
}

#[tokio::test]
async fn doubtful_customers_are_refused() {
    let provider = Provider::constrained_to(&["example.org", "example.com"]);
    let (gateway, directory) = (open(&provider).await, provider.folder.path().join("customers"));
    for (name, words) in [
        ("example.org.toml", "one file"),
        ("firm.toml", "after its domain"),
        ("firm.example.toml", "cannot certify"),
    ] {
        write_customer(&provider, name, "");
        let error = format!("{:#}", gateway.reload().await.unwrap_err());
        assert!(error.contains(name) && error.contains(words), "{error}");
        fs::remove_file(directory.join(name)).unwrap();
    }
    fs::remove_dir(directory).unwrap();
    assert!(gateway.reload().await.is_err(), "a missing directory removes nobody");
}

#[tokio::test]
async fn settings_that_need_a_restart_are_reported() {
    let provider = Provider::new();
    let gateway = open(&provider).await;
    provider.config(&format!(
        "{SETTINGS}keep_days = 1\nrelay.connections = 2\nprovider.days = 5\nsms.url = 'https://sms.example'"
    ));
    for _ in 0..2 {
        assert_eq!(gateway.reload().await.unwrap(), ["keep_days", "relay.connections", "sms"]);
    }
    let config = &gateway.current().config;
    assert_eq!((config.keep_days, config.provider.days), (90, Some(5)));
    write_customer(&provider, "firm.example.toml", "factor = 'sms'");
    assert!(gateway.reload().await.unwrap_err().to_string().ends_with("sms needs a restart"));
}

#[tokio::test]
async fn the_digest_follows_settings_but_no_paths() {
    let mut digests = Vec::new();
    for text in ["days = 4", "# Four.\r\ndays=4\r\n", "days = 5", "days = 4\n[portal]\ncode = true"] {
        let provider = Provider::new();
        let gateway = open(&provider).await;
        write_customer(&provider, "firm.example.toml", text);
        gateway.reload().await.unwrap();
        digests.push(gateway.current().config.customers_digest());
        assert!(!digests.contains(&gateway.config.customers_digest()));
    }
    assert_eq!(
        digests.iter().map(|digest| *digest == digests[0]).collect::<Vec<_>>(),
        [true, true, false, false]
    );
}

#[tokio::test]
async fn a_wrong_file_shows_without_a_restart() {
    for (name, words) in [
        ("gateway.key", "keys"),
        ("cluster.trust", "trust file"),
        ("customers/firm.example.toml", "firm.example"),
    ] {
        let provider = Provider::new();
        let gateway = open(&provider).await;
        gateway.check_startup_files().unwrap();
        fs::write(provider.folder.path().join(name), "dayz = 4").unwrap();
        assert!(format!("{:#}", gateway.check_startup_files().unwrap_err()).contains(words));
    }
}
