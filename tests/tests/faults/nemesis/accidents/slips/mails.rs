//! What a sender and a recipient do with the `fairpost` command, and the verdicts that they are shown.

use std::fs::{self, File};

use anyhow::{Context as _, ensure};
use fairpost::SealedMail;
use fairpost_proto::ids::{Timestamp, Verdict};

use super::SlipRun;
use super::machines::Output;

/// A user's timeout while the cluster may be unavailable, and while it must answer.
pub(super) const SHORT_TIMEOUT: &str = "5s";
const LONG_TIMEOUT: &str = "150s";

pub(super) struct Mail {
    created: Timestamp,
    verdict: Option<Verdict>,
    /// Whether it was decided after the backup from which the cluster has been recovered.
    pub(super) is_lost: bool,
}

impl SlipRun {
    pub(super) async fn create_users(&mut self) -> anyhow::Result<()> {
        let ca = self.machines.cluster.ca_directory().display().to_string();
        for user in ["sender", "recipient"] {
            let line =
                format!("fairpost identity new --ca {ca} --days 3650 --out {user}.id {user}@example.org");
            self.machines.run_successfully(&line).await?;
        }
        self.machines.run_successfully("fairpost identity card recipient.id > recipient.card").await?;
        Ok(fs::write(self.machines.path("mail"), "Subject: short\r\n\r\nA short mail.\r\n")?)
    }

    pub(super) async fn seal(&mut self) -> anyhow::Result<usize> {
        let file = format!("{}.eml", self.mails.len());
        let line = format!(
            "fairpost seal --offline --identity sender.id --to recipient.card --expires 60d mail > {file}"
        );
        self.machines.run_successfully(&line).await?;
        let created = SealedMail::read(File::open(self.machines.path(&file))?)?.terms().created;
        self.mails.push(Mail { created, verdict: None, is_lost: false });
        Ok(self.mails.len() - 1)
    }

    /// Runs a command about a mail, and fails if it shows another verdict than an earlier one has.
    pub(super) async fn run_on_mail(
        &mut self,
        verb: &str,
        mail: usize,
        timeout: &str,
    ) -> anyhow::Result<Output> {
        let user = if verb == "open" { "recipient" } else { "sender" };
        let redirection = if verb == "proof" { " > proof" } else { "" };
        let line =
            format!("fairpost {verb} --identity {user}.id --timeout {timeout} {mail}.eml{redirection}");
        let output = self.machines.run(&line).await?;
        let verdicts = [Verdict::Released, Verdict::Withdrawn, Verdict::Refused, Verdict::Expired];
        let printed = verdicts.into_iter().find(|verdict| output.text.contains(&format!("{verdict}: ")));
        if let Some(verdict) = printed.or((verb == "open" && output.is_ok()).then_some(Verdict::Released)) {
            let first = *self.mails[mail].verdict.get_or_insert(verdict);
            ensure!(first == verdict, "mail {mail} has two verdicts: {first} and {verdict}");
        }
        Ok(output)
    }

    pub(super) async fn try_deliver(&mut self, timeout: &str) -> anyhow::Result<Output> {
        let mail = self.seal().await?;
        self.run_on_mail("open", mail, timeout).await
    }

    pub(super) async fn deliver(&mut self) -> anyhow::Result<()> {
        let output = self.try_deliver(LONG_TIMEOUT).await?;
        ensure!(output.is_ok(), "a new mail does not open: {}", output.text);
        Ok(())
    }

    pub(super) async fn decide_pending(&mut self) -> anyhow::Result<()> {
        self.run_on_mail("status", 0, LONG_TIMEOUT).await?;
        let output = self.run_on_mail("open", 0, LONG_TIMEOUT).await?;
        ensure!(self.mails[0].verdict.is_some(), "the pending mail gets no verdict: {}", output.text);
        Ok(())
    }

    /// The mails with a verdict, in the order of their creation times.
    pub(super) fn decided_mails(&self) -> Vec<usize> {
        let mut decided_mails =
            Vec::from_iter((0..self.mails.len()).filter(|mail| self.mails[*mail].verdict.is_some()));
        decided_mails.sort_by_key(|mail| self.mails[*mail].created);
        decided_mails
    }

    pub(super) async fn withdraw_decided(&mut self) -> anyhow::Result<()> {
        for mail in self.decided_mails() {
            self.run_on_mail("withdraw", mail, SHORT_TIMEOUT).await?;
        }
        Ok(())
    }

    pub(super) async fn check_proof(&mut self, mail: usize) -> anyhow::Result<()> {
        let proof = self.run_on_mail("proof", mail, LONG_TIMEOUT).await?;
        ensure!(proof.is_ok(), "mail {mail} has lost its proof: {}", proof.text);
        Ok(())
    }

    /// Tries to get a second verdict for each mail, once its creation time has come, and fetches its proof.
    pub(super) async fn check_verdicts(&mut self) -> anyhow::Result<()> {
        let retention = self.machines.cluster.trust.view().parameters().retention;
        for mail in self.decided_mails() {
            let Mail { created, is_lost, .. } = self.mails[mail];
            self.machines.advance_time_to(created)?;
            let withdrawal = self.run_on_mail("withdraw", mail, LONG_TIMEOUT).await.context("in the end")?;
            if !is_lost && self.machines.now() < created.plus(retention) {
                ensure!(
                    withdrawal.text.contains("already final"),
                    "mail {mail} has lost its verdict: {}",
                    withdrawal.text
                );
                self.check_proof(mail).await?;
            }
        }
        Ok(())
    }
}
