//! A mailing, which its clerk may stop, and then resume or withdraw.

use std::time::Duration;

use fairpost::Span;
use fairpost_tests::eventually;
use rand::RngExt as _;

use super::super::mailing::{Clerk, attribute};
use super::{Letter, Party, SENDER, Scenario};

const ROWS: usize = 10;
/// How many letters may leave after a stop.
const MAX_IN_FLIGHT: usize = 5;

impl Scenario {
    pub(super) async fn send_mailing(&mut self) {
        let rows = [false, true, false].map(|is_deferred| self.new_recipient(is_deferred));
        let url = Clerk::sign_in(&self.run, &self.portal, SENDER).await.send_mailing(&rows).await;
        self.mailing = Some((url, rows.to_vec()));
        self.record_rows(&rows).await;
    }

    /// Resumes the mailing, which a restore has either stopped or lost.
    pub(super) async fn continue_mailing(&self) {
        let Some((url, rows)) = &self.mailing else { return };
        if self.record.letters.iter().any(|letter| letter.to == rows[0] && !letter.is_lost) {
            self.try_invitations(rows).await;
            let clerk = Clerk::sign_in(&self.run, &self.portal, SENDER).await;
            let page = clerk.load(url, "", &[]).await.1;
            if page.contains("/resume") {
                clerk.press(&format!("{url}/resume{}", attribute(&page, "/resume"))).await;
            }
        }
    }

    /// Starts a mailing of two letters, which the relay defers. After `meanwhile`, its clerk stops it for good.
    pub(super) async fn abandon_mailing(&mut self, user: &str, meanwhile: impl AsyncFnOnce(&mut Self)) {
        let rows = [true; 2].map(|is_deferred| self.new_recipient(is_deferred));
        let clerk = Clerk::sign_in(&self.run, &self.portal, user).await;
        let url = clerk.send_mailing(&rows).await;
        let count_signed = format!("SELECT COUNT(*) FROM mails WHERE recipient IN ('{}')", rows.join("', '"));
        eventually("the mailing's two signed letters", async || {
            (self.run.provider.sql(&count_signed) == "2").then_some(())
        })
        .await
        .unwrap();
        meanwhile(self).await;
        clerk.press(&format!("{url}/stop")).await;
        self.try_invitations(&rows).await;
        self.run.provider.relay.state().greylisted.retain(|address| !rows.contains(address));
        self.record.stopped_recipients.extend(rows);
    }

    /// Makes these rows' invitations due, and waits until each is sent, or postponed without a failure.
    pub(super) async fn try_invitations(&self, rows: &[String]) {
        let is_invitation = format!(
            "EXISTS (SELECT 1 FROM mails WHERE recipient IN ('{}') \
             AND (name = 'deliver:' || id OR name LIKE 'reinvite:' || id || '%'))",
            rows.join("', '")
        );
        let after_leases = || self.now().plus(Span::from_seconds(35)).millis();
        self.run
            .provider
            .sql(&format!("UPDATE tasks SET due = 0 WHERE {is_invitation} AND due > {}", after_leases()));
        let are_settled = async || {
            let count_busy = format!(
                "SELECT COUNT(*) FROM tasks WHERE name LIKE 'row:%' OR {is_invitation} AND (tries > 0 OR due < {})",
                after_leases()
            );
            (self.run.provider.sql(&count_busy) == "0").then_some(())
        };
        eventually("the sending or postponing of the rows' invitations", are_settled).await.unwrap();
    }

    async fn record_rows(&mut self, rows: &[String]) {
        for address in rows {
            let find_mail = async || self.run.mails(&format!("&to={address}")).await.pop();
            let mail = eventually("a row's mail in the API's list", find_mail).await.unwrap();
            self.record.letters.push(Letter::new(&mail, true));
        }
    }

    fn invitation_count(&self, rows: &[String]) -> usize {
        self.run.provider.relay.state().queued.iter().filter(|mail| rows.contains(&mail.to)).count()
    }

    /// The relay defers the first rows, and is slow with the others.
    pub(super) async fn stop_mailing(&mut self, is_resumed: bool) {
        let deferred = self.run.random.random_range(0..8);
        let rows: Vec<_> = (0..ROWS).map(|row| self.new_recipient(row < deferred)).collect();
        let clerk = Clerk::sign_in(&self.run, &self.portal, SENDER).await;
        let delay = std::mem::replace(&mut self.run.provider.relay.state().delay, Duration::from_secs(4));
        let url = clerk.send_mailing(&rows).await;
        eventually("the mailing's first invitation", async || {
            (self.invitation_count(&rows) > 0).then_some(())
        })
        .await
        .unwrap();
        let sent_before_stop = self.invitation_count(&rows);
        clerk.press(&format!("{url}/stop")).await;
        {
            let mut relay = self.run.provider.relay.state();
            relay.delay = delay;
            relay.greylisted.retain(|address| !rows.contains(address));
        }
        self.try_invitations(&rows).await;
        let sent_in_all = self.invitation_count(&rows);
        assert!(
            sent_in_all <= sent_before_stop + MAX_IN_FLIGHT && self.invitation_count(&rows[..deferred]) == 0,
            "{sent_before_stop} invitations were sent before the stop, and {sent_in_all} in all"
        );
        if self.run.random.random_bool(0.5) {
            self.restart(0).await;
        }
        let resume = format!("{url}/resume{}", attribute(&clerk.load(&url, "", &[]).await.1, "/resume"));
        if is_resumed {
            clerk.press(&resume).await;
            for address in &rows {
                self.run.link(address).await;
            }
            assert_eq!(self.invitation_count(&rows), ROWS);
            return self.record_rows(&rows).await;
        }
        clerk.press(&format!("{url}/withdraw")).await;
        clerk.press(&resume).await;
        for address in &rows {
            let has_ended = async || {
                let mail = self.run.mails(&format!("&to={address}")).await.pop();
                mail.as_ref().is_none_or(|mail| mail["stage"] == "withdrawn").then_some(mail)
            };
            if let Some(mail) = eventually("a row's withdrawal", has_ended).await.unwrap() {
                let withdrawn = Some((self.now(), Party::Sender));
                self.record.letters.push(Letter { withdrawn, ..Letter::new(&mail, true) });
            }
        }
        assert_eq!(self.run.provider.sql("SELECT COUNT(*) FROM mailing_rows WHERE state = 'waiting'"), "0");
        assert_eq!(self.invitation_count(&rows), sent_in_all);
    }
}
