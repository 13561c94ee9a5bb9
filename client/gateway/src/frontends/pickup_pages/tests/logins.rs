//! Tests of OpenID providers as they are deployed, and of second factors as people type them.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::IntoResponse as _;
use axum::{Form, Json, Router};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use ed25519_dalek::SigningKey;
use serde_json::{Value, json};

use super::factors::{Recipient, between, id_token, serve};
use super::{Page, PickupGateway, RECIPIENT};
use crate::model::{SecondFactor, TimelineEventKind};
use crate::testing::submit;

/// A gateway, and a provider that behaves like an entry of `providers.json`. Its code is the login's nonce.
struct Deployment {
    pickup: PickupGateway,
    behaviour: Arc<Mutex<Value>>,
}

fn merged(mut base: Value, changes: &Value) -> Value {
    let fields = base.as_object_mut().unwrap();
    fields.extend(changes.as_object().cloned().unwrap_or_default());
    fields.retain(|_, value| !value.is_null());
    base
}

fn provider(url: String, behaviour: Arc<Mutex<Value>>) -> Router {
    Router::new().fallback(async move |uri: Uri, headers: HeaderMap, Form(form): Form<HashMap<String, String>>| {
        let entry: Value = behaviour.lock().unwrap().to_string().replace("ORIGIN", &url).parse().unwrap();
        let (key, now) = (SigningKey::from_bytes(&[1; 32]), fairpost::now().seconds());
        let issuer = entry["discovery"]["issuer"].as_str().unwrap_or(&url).replace("{tenantid}", "t1");
        let subject = json!({"iss": issuer, "tid": "t1", "aud": "gateway", "sub": "1"});
        let has_secret = match entry["discovery"]["token_endpoint_auth_methods_supported"].is_null() {
            true => headers.contains_key("authorization"),
            false => form.get("client_secret").is_some_and(|secret| secret == "s3cret"),
        };
        match uri.path() {
            "/keys" => {
                let public = BASE64_URL_SAFE_NO_PAD.encode(key.verifying_key());
                Json(json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "x": public}]})).into_response()
            }
            "/token" if !has_secret || entry["expired"] == true => (StatusCode::UNAUTHORIZED, include_str!("inputs/token-response.json")).into_response(),
            "/token" => {
                let login = json!({"exp": now + 600, "auth_time": now, "nonce": form["code"], "acr": "substantial"});
                let token = id_token(&key, &merged(merged(subject, &login), &entry["id_token"]));
                Json(json!({"id_token": token, "access_token": "a"})).into_response()
            }
            "/me" if entry["userinfo_status"] == 401 => StatusCode::UNAUTHORIZED.into_response(),
            "/me" if entry["userinfo_content_type"].is_null() => Json(merged(subject, &entry["userinfo"])).into_response(),
            "/me" => id_token(&key, &merged(subject, &entry["userinfo"])).into_response(),
            _ => {
                let discovery = json!({
                    "issuer": url, "authorization_endpoint": url, "token_endpoint": format!("{url}/token"),
                    "jwks_uri": format!("{url}/keys"), "userinfo_endpoint": format!("{url}/me"),
                });
                Json(merged(discovery, &entry["discovery"])).into_response()
            }
        }
    })
}

async fn gateway_with_issuer(issuer: &str, settings: &str) -> PickupGateway {
    let client = "label = 'Example ID'\nclient_id = 'gateway'\nclient_secret_file = 'secret'";
    PickupGateway::with_settings(&format!(
        "[sms]\nurl = '{issuer}'\n[oidc.eid]\nissuer = '{issuer}'\n{client}\n{settings}"
    ))
    .await
}

impl Deployment {
    async fn new(settings: &str) -> Self {
        let behaviour = Arc::default();
        Self {
            pickup: gateway_with_issuer(&serve(|url| provider(url, Arc::clone(&behaviour))).await, settings)
                .await,
            behaviour,
        }
    }

    async fn sign_in(&self, entry: &Value, claims: &str) -> (Recipient, Page) {
        *self.behaviour.lock().unwrap() = entry.clone();
        let mut ben = self.pickup.recipient(&format!("Fairpost-OIDC: eid; {claims}")).await;
        let page = ben.accept("").await;
        let [state, nonce] = ["state=", "nonce="].map(|name| between(page.text(), name, '&'));
        let error = entry["error"].as_str().unwrap_or_default();
        let page = ben.browser.get(&format!("/oidc/callback?state={state}&code={nonce}&error={error}")).await;
        (ben, page)
    }

    async fn admits(&self, entry: &Value, claims: &str) -> bool {
        let (mut ben, page) = self.sign_in(entry, claims).await;
        accepts_from(&mut ben, &page).await
    }
}

async fn accepts_from(ben: &mut Recipient, page: &Page) -> bool {
    if page.status == StatusCode::OK {
        ben.accept(&format!("factor={}", between(page.text(), "name=\"factor\" value=\"", '"'))).await;
    }
    ben.can_read().await
}

fn token(changes: Value) -> Value {
    let mut entry = json!({"id_token": {"email": RECIPIENT, "email_verified": true}});
    entry["id_token"].as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    entry
}

#[tokio::test]
async fn all_deployed_providers_work() {
    let deployment = Deployment::new("claims = { acr = 'substantial' }").await;
    let providers: HashMap<String, Value> =
        serde_json::from_str(include_str!("inputs/providers.json")).unwrap();
    assert_eq!(providers.len(), 6);
    for (name, entry) in providers {
        assert!(deployment.admits(&entry, "").await, "{name}");
        deployment.pickup.gateway.oidc["eid"].check().await.unwrap();
    }
}

#[tokio::test]
async fn old_weak_and_unverified_logins_are_refused() {
    let deployment = Deployment::new("claims = { acr = 'substantial' }").await;
    let tenants = json!({"discovery": {"issuer": "ORIGIN/{tenantid}/v2.0"}});
    let other_address = json!({"userinfo": {"email": "eve@example.net", "email_verified": true}});
    for (entry, claims) in [
        (token(json!({"auth_time": fairpost::now().seconds() - 30 * 86_400})), ""),
        (token(json!({"auth_time": null})), ""),
        (token(json!({"acr": "low"})), ""),
        (token(json!({"email_verified": null, "xms_edov": false})), ""),
        (merged(token(json!({"email_verified": null})), &other_address), ""),
        (merged(token(json!({"tid": "t2"})), &tenants), ""),
        (merged(token(json!({"family_name": "Ek"})), &tenants), "family_name=Ek"),
    ] {
        assert!(!deployment.admits(&entry, claims).await, "{entry}");
    }
    assert!(deployment.admits(&token(json!({})), "").await);
}

#[tokio::test]
async fn settings_adapt_to_other_providers() {
    let deployment = Deployment::new(
        "allow_missing_auth_time = true\ntrusted_email_claim = 'upn'\nacr_levels = ['b', 'a']",
    )
    .await;
    let entry = json!({"id_token": {"upn": RECIPIENT, "auth_time": null, "acr": "a"}});
    assert!(deployment.admits(&entry, "email=Ben@example.net; acr=b").await);
    assert!(!deployment.admits(&token(json!({"auth_time": 1})), "").await);
    *deployment.behaviour.lock().unwrap() =
        json!({"discovery": {"token_endpoint_auth_methods_supported": ["private_key_jwt"]}});
    assert!(
        deployment.pickup.gateway.oidc["eid"].check().await.unwrap_err().to_string().contains("unsupported")
    );
}

#[tokio::test]
async fn broken_registration_is_the_services_fault() {
    let (deployment, recorder) =
        (Deployment::new("").await, metrics_exporter_prometheus::PrometheusBuilder::new().build_recorder());
    let (_recording, store) =
        (::metrics::set_default_local_recorder(&recorder), &deployment.pickup.gateway.store);
    for (entry, is_fault) in [
        (json!({"error": "access_denied"}), false),
        (json!({"error": "invalid_scope"}), true),
        (json!({"expired": true}), true),
    ] {
        let (ben, page) = deployment.sign_in(&entry, "").await;
        let timeline =
            store.timeline(&store.delivery(&ben.link).await.unwrap().unwrap().exchange).await.unwrap();
        let is_recorded = timeline.iter().any(|entry| entry.step == TimelineEventKind::LoginFailed);
        assert_eq!(
            [page.text().contains("a fault in our service"), is_recorded],
            [is_fault, true],
            "{entry}"
        );
    }
    let metrics = recorder.handle().render();
    assert!(
        metrics.contains("\"oidc\",result=\"failed\"} 2") && metrics.contains("\"oidc\",result=\"taken\"} 1"),
        "{metrics}"
    );
    let error = deployment.pickup.gateway.oidc["eid"].check().await.unwrap_err().to_string();
    assert!(error.contains("invalid_client: the client secret has expired"), "{error}");
}

#[tokio::test]
async fn factors_match_as_people_type_them() {
    let (deployment, mut numbers) = (Deployment::new("").await, Vec::new());
    let send = async |field: &str| {
        let mail = format!("From: anna@example.org\r\n{field}\r\n\r\nJune.\r\n");
        submit(&deployment.pickup.gateway, "anna@example.org", RECIPIENT, &mail)
            .await
            .ok()
            .and_then(|mail| mail.options.factor)
    };
    for pair in serde_json::from_str::<Vec<Value>>(include_str!("inputs/pairs.json")).unwrap() {
        if let Some(passphrase) = pair["passphrase"].as_str() {
            let mut ben = deployment.pickup.recipient(&format!("Fairpost-Passphrase: {passphrase}")).await;
            ben.accept(&format!("factor={}", pair["typed"].as_str().unwrap())).await;
            assert!(ben.can_read().await, "{pair}");
        } else if let Some((name, value)) = pair["claims"].as_object().and_then(|claims| claims.iter().next())
        {
            assert!(deployment.admits(&pair, &format!("{name}={}", value.as_str().unwrap())).await, "{pair}");
        } else {
            numbers.push(send(&format!("Fairpost-SMS: {}", pair["sms"].as_str().unwrap())).await);
        }
    }
    assert_eq!(numbers, [Some(SecondFactor::Sms { number: "+447700900123".to_owned() }), None]);
    assert_eq!(send("Fairpost-OIDC: eid; birthdate=1.4.80").await, None);
}

mod system {
    use std::path::Path;
    use std::process::Stdio;

    use tokio::io::{AsyncBufReadExt as _, BufReader};
    use tokio::process::Command;

    use super::*;

    /// Follows the provider's redirects. Returns the callback's path, and whether the provider asked for a login.
    async fn browse(mut url: String, cookies: &Path) -> (String, bool) {
        let mut was_prompted = false;
        while url.starts_with("http://127.0.0.1") {
            let mut curl = Command::new("curl");
            curl.args(["-s", "--noproxy", "*", "-o", "/dev/null", "-w", "%{redirect_url}", &url])
                .arg("-b")
                .arg(cookies)
                .arg("-c")
                .arg(cookies);
            if url.contains("/interaction/") {
                curl.args(["-d", "login=ben"]);
                was_prompted = true;
            }
            url = String::from_utf8(curl.output().await.unwrap().stdout).unwrap();
        }
        (url.strip_prefix("https://pickup.example.org").unwrap().to_owned(), was_prompted)
    }

    #[tokio::test]
    #[ignore = "system, ci: needs Node.js and curl"]
    async fn a_real_provider_must_authenticate_anew() {
        let client = json!({
            "client_id": "gateway", "client_secret": "s3cret", "userinfo_signed_response_alg": "RS256",
            "redirect_uris": ["https://pickup.example.org/oidc/callback"],
            "token_endpoint_auth_method": "client_secret_post",
        });
        let settings =
            json!({"clients": [client], "accounts": {"ben": {"email": RECIPIENT, "email_verified": true}}});
        let mut node = Command::new("node");
        node.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/oidc-provider/serve.mjs"))
            .arg(settings.to_string());
        let mut node = node.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
        let issuer = BufReader::new(node.stdout.take().unwrap()).lines().next_line().await.unwrap();
        let pickup = gateway_with_issuer(&issuer.expect("run `tools/setup test`"), "").await;
        pickup.gateway.oidc["eid"].check().await.unwrap();
        for (removed, is_fresh) in [("", true), ("&prompt=login", true), ("&prompt=login&max_age=0", false)] {
            let mut ben = pickup.recipient("Fairpost-OIDC: eid").await;
            let url =
                between(ben.accept("").await.text(), "class=\"button\" href=\"", '"').replace("&amp;", "&");
            let (callback, was_prompted) =
                browse(url.replace(removed, ""), &pickup.provider.folder.path().join("cookies")).await;
            let page = ben.browser.get(&callback).await;
            assert_eq!(
                [was_prompted, accepts_from(&mut ben, &page).await],
                [is_fresh; 2],
                "{removed}: {}",
                page.text()
            );
        }
        std::fs::write(pickup.provider.folder.path().join("secret"), "wrong").unwrap();
        let wrong = crate::services::oidc::OpenIdProvider::open(&pickup.gateway.config.oidc["eid"]).unwrap();
        assert!(wrong.check().await.unwrap_err().to_string().contains("invalid_client"));
    }
}
