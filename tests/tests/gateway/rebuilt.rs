//! Tests that each exchange stays fair while the gateway's database goes back to a backup at random moments.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use fairpost_fixtures::seaweed;
use fairpost_tests::{Cluster, Settings, eventually};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use serde_json::{Value, json};

use super::gateway::Environment;
use super::killed::{SEED_VARIABLE, curl};
use super::site::TestProvider;

const CONTENT: &str = "The lease ends.";
const ROUNDS: usize = 3;
const MAILS_PER_ROUND: usize = 4;
/// The gateway is killed at most so long after the last recipient has begun to answer.
const MAX_KILL_DELAY_MILLIS: u64 = 1500;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci, long"]
async fn restores_keep_exchanges_fair_with_a_directory() {
    Box::pin(restore_at_random_moments("", Vec::new())).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, long"]
async fn restores_keep_exchanges_fair_with_a_bucket() {
    let server = seaweed::Server::start("certified", "key", "secret");
    let credentials = [("AWS_ACCESS_KEY_ID", "key"), ("AWS_SECRET_ACCESS_KEY", "secret")];
    let credentials = credentials.map(|(name, value)| (name.into(), value.into())).to_vec();
    let files = format!("files = 's3://certified?endpoint={}&region=us-east-1'", server.endpoint);
    Box::pin(restore_at_random_moments(&files, credentials)).await;
}

async fn restore_at_random_moments(files: &str, environment: Environment) {
    let seed = std::env::var(SEED_VARIABLE).map_or_else(|_| rand::random(), |seed| seed.parse().unwrap());
    println!("{SEED_VARIABLE}={seed}");
    let (mut random, directory) = (ChaCha8Rng::seed_from_u64(seed), tempfile::tempdir().unwrap());
    let (data, cluster) = (directory.path().join("data"), Cluster::start(Settings::default()).await.unwrap());
    let settings = format!("data = '{}'\n{files}", data.display());
    let provider = TestProvider::start_with(cluster, &settings, environment).await;
    provider.gateway.wait_ready().await;
    let key = provider.gateway.succeed("api-key new --name test example.org").await;
    let mut run = Run { provider, key: key.trim().to_owned(), data, mails: BTreeMap::new() };
    for round in 0..ROUNDS {
        let backup = directory.path().join(format!("backup-{round}"));
        let revoked_key = run.provider.gateway.succeed("api-key new --name stolen example.com").await;
        let recipients: Vec<_> =
            (0..MAILS_PER_ROUND).map(|number| format!("r{round}{number}@example.net")).collect();
        let (before_backup, after_backup) = recipients.split_at(random.random_range(0..2));
        for recipient in before_backup {
            run.submit(recipient).await;
        }
        run.provider.gateway.succeed(&format!("backup --out {}", backup.display())).await;
        run.revoke_key_of("example.com").await;
        for recipient in after_backup {
            run.submit(recipient).await;
        }
        // One recipient has read his letter, and one waits. The others are answering when the gateway fails.
        assert!(run.read(&recipients[1]).await);
        run.link(&recipients[MAILS_PER_ROUND - 1]).await;
        let delay = Duration::from_millis(random.random_range(0..MAX_KILL_DELAY_MILLIS));
        let answers = async {
            tokio::join!(run.read(&recipients[0]), run.read(&recipients[2]), std::future::pending::<()>())
        };
        drop(tokio::time::timeout(delay, Box::pin(answers)).await);
        run.provider.gateway.kill();
        // Each round takes another of the runbook's ways.
        run.restore(&backup, round % 2 == 1 && files.is_empty(), round == 0).await;
        run.provider.gateway.launch();
        run.provider.gateway.wait_ready().await;
        run.check_exchanges().await;
        let refused =
            curl(&["-H", &format!("Authorization: Bearer {}", revoked_key.trim()), &run.url("")]).await;
        assert_eq!(refused.0, 401, "a revoked key works again");
    }
}

struct Run {
    provider: TestProvider,
    key: String,
    data: PathBuf,
    /// The mails' ids by their recipients.
    mails: BTreeMap<String, String>,
}

impl Run {
    fn url(&self, path: &str) -> String {
        format!("http://{}/v1/mails{path}", self.provider.postfix.ports.spare[3])
    }

    async fn call(&self, options: &[&str], path: &str) -> (u16, Value) {
        let (authorization, url) = (format!("Authorization: Bearer {}", self.key), self.url(path));
        let (status, body) = curl(&[&["-H", &authorization], options, &[&url]].concat()).await;
        (status, serde_json::from_slice(&body).unwrap_or_default())
    }

    /// Each mail has a sender of its own, whose keys are as new as the mail. Submitting it again must find it.
    async fn submit(&mut self, recipient: &str) {
        let mail =
            json!({"from": sender_of(recipient), "to": recipient, "subject": "Lease", "text": CONTENT});
        let key = format!("Idempotency-Key: {recipient}");
        let options = ["-H", "Content-Type: application/json", "-H", &key, "--data", &mail.to_string()];
        let (status, mail) = self.call(&options, "").await;
        assert_eq!(status, 201, "{mail}");
        let id = mail["id"].as_str().unwrap();
        assert_eq!(self.mails.entry(recipient.to_owned()).or_insert(id.to_owned()), id, "it was sent twice");
    }

    async fn revoke_key_of(&self, owner: &str) {
        let list: Value =
            serde_json::from_str(&self.provider.gateway.succeed("api-key list -o json").await).unwrap();
        let key = list["keys"].as_array().unwrap().iter().find(|key| key["owner"] == owner).unwrap();
        self.provider.gateway.succeed(&format!("api-key remove {}", key["id"].as_str().unwrap())).await;
    }

    fn mailbox(&self, address: &str) -> Vec<String> {
        let mails = self.provider.postfix.mailbox(address).into_iter();
        mails.map(|mail| mail.replace("=\r\n", "").replace("=\n", "")).collect()
    }

    fn invitation_link(&self, recipient: &str) -> Option<String> {
        let mail = self.mailbox(recipient).into_iter().find(|mail| mail.contains("message.fairpost"))?;
        mail.split_whitespace()
            .find(|word| word.starts_with("http") && word.contains("/m/"))
            .map(str::to_owned)
    }

    async fn link(&self, recipient: &str) -> String {
        eventually("the invitation", async || self.invitation_link(recipient)).await.unwrap()
    }

    /// Accepts the mail, or opens it again. Returns whether the page has the letter.
    async fn read(&self, recipient: &str) -> bool {
        let (link, earlier_mails) = (self.link(recipient).await, self.mailbox(recipient));
        if curl(&["--data", "", &format!("{link}/code")]).await.0 != 200 {
            return false;
        }
        let new_codes = async || {
            let mails = self.mailbox(recipient).into_iter().filter(|mail| !earlier_mails.contains(mail));
            mails
                .filter_map(|mail| {
                    Some(mail.split_once("Your code:")?.1.split_whitespace().next()?.to_owned())
                })
                .next()
        };
        let form = format!("code={}", eventually("the one-time code", new_codes).await.unwrap());
        String::from_utf8_lossy(&curl(&["--data", &form, &format!("{link}/accept")]).await.1)
            .contains(CONTENT)
    }

    /// Restores with the database's own tools, or else with `restore`: from moved files, or beside the present ones.
    async fn restore(&self, backup: &Path, moves_files: bool, uses_other_tools: bool) {
        for name in ["gateway.db", "gateway.db-wal", "gateway.db-shm"] {
            drop(fs::remove_file(self.data.join(name)));
        }
        let command = if uses_other_tools {
            fs::copy(backup.join("gateway.db"), self.data.join("gateway.db")).unwrap();
            "after-restore".to_owned()
        } else if moves_files {
            let old_files = backup.with_extension("old");
            fs::rename(self.data.join("files"), &old_files).unwrap();
            format!("restore {} --files {}", backup.display(), old_files.display())
        } else {
            format!("restore {}", backup.display())
        };
        println!("{command}: {}", self.provider.gateway.succeed(&command).await);
    }

    /// Whoever was invited can read, whether he has signed his receipt already or does so now. His sender gets it.
    async fn check_exchanges(&mut self) {
        self.provider.postfix.wait_for_empty_queues().await.unwrap();
        for (recipient, id) in self.mails.clone() {
            let was_invited = self.invitation_link(&recipient).is_some();
            let (status, _) = self.call(&[], &format!("/{id}")).await;
            assert!(status == 200 || !was_invited, "the mail to {recipient} is lost");
            if was_invited {
                assert!(self.read(&recipient).await, "{recipient} can't read his letter");
                let is_receipt =
                    |mail: &String| mail.contains("Subject: Accepted") && mail.contains("certificate.pdf");
                let has_receipt =
                    async || self.mailbox(&sender_of(&recipient)).iter().any(is_receipt).then_some(());
                eventually(&format!("the receipt of {recipient}"), has_receipt).await.unwrap();
                self.submit(&recipient).await;
            }
        }
        // Later rounds check only their own mails, since a link takes only a few codes in an hour.
        self.mails.clear();
    }
}

fn sender_of(recipient: &str) -> String {
    recipient.replace("example.net", "example.org")
}
