//! A relay with limits, a Postfix that reloads or loses its milter, and a malware scanner that fails.

use std::sync::Arc;

use fairpost_fixtures::clamd::{Clamd, MARKER};
use fairpost_tests::eventually;
use rand::RngExt as _;
use serde_json::json;

use super::{CONTENT, LEAVING_SENDER, SENDER, Scenario};
use crate::killed::faults::{RELAY_CONNECTIONS, curl};

impl Scenario {
    pub(super) async fn limit_customer(&mut self) {
        self.run.provider.relay.state().limited = Some("example.org");
        let mut limited = Vec::new();
        for _ in 0..4 {
            limited.push(self.submit(SENDER, 3, false).await);
        }
        self.run.provider.inner.gateway.wait_for_metric("fairpost_gateway_relay_slowed_customers 1").await;
        if self.record.closed_at.is_none() {
            let other = self.submit(LEAVING_SENDER, 3, false).await;
            self.run.link(&self.record.letters[other].to).await;
        }
        self.run.provider.relay.state().limited = None;
        for letter in limited {
            self.release_invitation(letter).await;
        }
    }

    pub(super) async fn limit_period(&mut self) {
        self.run.provider.relay.state().per_period = Some(2);
        let mut letters = Vec::new();
        for _ in 0..4 {
            letters.push(self.submit(SENDER, 3, false).await);
        }
        for letter in letters.drain(..3) {
            self.release_invitation(letter).await;
        }
        self.run.provider.relay.state().per_period = None;
        self.release_invitation(letters[0]).await;
    }

    /// A process that outlives the reload can block its port, so each earlier connection has to end.
    pub(super) async fn reload_postfix(&mut self) {
        let before = self.submit(SENDER, 3, false).await;
        if self.run.random.random_bool(0.5) {
            self.release_invitation(before).await;
        }
        let old_connections = std::mem::take(&mut self.run.provider.relay.state().generation);
        self.run.provider.inner.postfix.reload().unwrap();
        let after = self.submit(SENDER, 3, false).await;
        assert!(self.try_to_accept(after).await);
        let are_closed = async || (Arc::strong_count(&old_connections) == 1).then_some(());
        eventually("the end of the connections from before the reload", are_closed).await.unwrap();
    }

    pub(super) async fn restart_milter(&mut self) {
        let letter = self.submit(SENDER, 3, false).await;
        self.release_invitation(letter).await;
        self.run.provider.inner.postfix.reconfigure_opendkim("", "").await.unwrap();
        self.run.provider.relay.state().milter_refusals = 0;
        assert!(self.try_to_accept(letter).await, "the recipient gets his code after the milter's restart");
        // Each connection may have had a command in flight, and may be tried once more.
        let refusals = self.run.provider.relay.state().milter_refusals;
        assert!(refusals <= 2 * RELAY_CONNECTIONS, "connections without a milter were used {refusals} times");
    }

    /// Submits a mail that must not be sent, and returns the API's status.
    async fn submission_status(&self, text: &str) -> u16 {
        let mail = json!({ "from": SENDER, "to": "never@example.net", "subject": "Lease", "text": text });
        let url = format!("http://{}/v1/mails", self.run.provider.inner.postfix.ports.spare[3]);
        let (authorization, mail) = (&self.run.authorization, mail.to_string());
        curl(&["-H", authorization, "-H", "Content-Type: application/json", "--data", &mail, &url]).await.0
    }

    /// The scanner fails for longer than a restart may take.
    pub(super) async fn fail_scanner(&mut self) {
        let mut clamd = Clamd::start("AlertExceedsMax yes");
        let table = format!("[scanner]\naddress = '{}'\n[api]", clamd.socket().display());
        self.run.provider.inner.edit("[api]", &table);
        self.restart(0).await;
        assert_eq!(self.submission_status(MARKER).await, 422);
        let (answered, open) = (self.choose_letter(false, None).await, self.submit(SENDER, 3, false).await);
        if self.run.random.random_bool(0.5) {
            clamd.freeze(true)
        } else {
            clamd.kill()
        }
        assert_eq!(self.submission_status(CONTENT).await, 503);
        self.run.provider.inner.gateway.wait_for_metric("fairpost_gateway_scanner_failing 1").await;
        for _ in 0..3 {
            self.run.provider.wait_for_heartbeat().await;
            self.run.provider.advance(50).await;
        }
        assert!(self.try_to_accept(answered).await);
        let timeline = self.run.timeline(&json!({ "id": self.record.letters[open].id })).await;
        assert!(timeline.iter().all(|entry| entry["type"] != "outage"), "{timeline:?}");
        assert!(self.run.mails("&to=never@example.net").await.is_empty());
        clamd.kill();
        clamd.launch();
        self.run.provider.inner.gateway.wait_for_metric("fairpost_gateway_scanner_failing 0").await;
        self.clamd = Some(clamd);
    }
}
