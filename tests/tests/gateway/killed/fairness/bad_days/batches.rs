//! Batches that use up a daily limit together, and are then repeated with their keys.

use futures::future::join_all;
use rand::RngExt as _;
use serde_json::{Value, json};

use super::{CONTENT, Letter, SENDER, Scenario};
use crate::killed::faults::curl;

const BATCH_SIZE: usize = 3;
const NO_LIMIT: &str = "[submission]";
/// Enough for one batch, but not for two.
const DAILY_LIMIT_SETTING: &str = "[domains.'example.org']\nmails_per_day = 4\n[submission]";

type Batch = [String; BATCH_SIZE];

impl Scenario {
    /// Each request has recipients of its own, so a second mail to one of them is a second mail under one key.
    pub(super) fn expect_one_mail_for_each_recipient(&self) {
        let repeated =
            self.run.provider.sql("SELECT recipient FROM mails GROUP BY recipient HAVING COUNT(*) > 1");
        assert_eq!(repeated, "", "no key gives one recipient two mails");
    }

    pub(super) async fn limit_batches(&mut self) {
        // If one batch ends before the other is checked, neither stops halfway.
        while !Box::pin(self.race_batches()).await {}
    }

    /// Returns whether a batch has stopped halfway.
    async fn race_batches(&mut self) -> bool {
        self.run.provider.sql("DELETE FROM daily_counts");
        self.run.provider.reload(NO_LIMIT, DAILY_LIMIT_SETTING, 0).await;
        let batches: [Batch; 2] = [(); 2].map(|()| [(); BATCH_SIZE].map(|()| self.new_recipient(false)));
        let first_responses = join_all(batches.iter().map(|batch| self.send_batch(batch))).await;
        if self.run.random.random_bool(0.3) {
            self.restart(0).await;
        }
        let mut refusals = Vec::new();
        for batch in &batches {
            let (status, response) = self.send_batch(batch).await;
            let count = format!("SELECT COUNT(*) FROM mails WHERE recipient IN ('{}')", batch.join("', '"));
            refusals.extend((status != 201).then(|| (response, self.run.provider.sql(&count))));
        }
        self.run.provider.reload(DAILY_LIMIT_SETTING, NO_LIMIT, 0).await;
        for batch in &batches {
            let (status, response) = self.send_batch(batch).await;
            assert_eq!(status, 201, "{response}");
            self.record
                .letters
                .extend(response["mails"].as_array().unwrap().iter().map(|mail| Letter::new(mail, false)));
        }
        self.expect_one_mail_for_each_recipient();
        for (refusal, sent_count) in refusals {
            let named_count = refusal["mails"].as_array().map_or(0, Vec::len);
            assert_eq!(named_count.to_string(), sent_count, "the refusal names what was sent: {refusal}");
        }
        first_responses.iter().any(|(status, response)| *status != 201 && response["mails"].is_array())
    }

    async fn send_batch(&self, to: &Batch) -> (u16, Value) {
        let batch =
            json!({"from": SENDER, "to": to, "subject": "Lease", "text": CONTENT, "days": 3}).to_string();
        let url = format!("http://{}/v1/batches", self.run.provider.inner.postfix.ports.spare[3]);
        let key = format!("Idempotency-Key: {}", to[0]);
        let (status, body) = curl(&["-H", &self.run.authorization, "-H", &key, "--json", &batch, &url]).await;
        (status, serde_json::from_slice(&body).unwrap())
    }
}
