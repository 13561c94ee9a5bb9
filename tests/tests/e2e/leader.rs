//! A member with real keys that leads, elected by the others' signed grants, and lies to them.
//!
//! Whatever it does: no exchange has two tokens, honest nodes serve one verdict for it, whoever could open can be
//! proved against, and the honest nodes go on answering.

mod censor;
mod claims;
mod committed;
mod entries;
mod fork;
mod split;
mod standstill;

use std::collections::BTreeSet;
use std::ops::{Deref, DerefMut};
use std::time::Duration;

use fairpost::client::Client;
use fairpost::sealed_mail::SealedMail;
use fairpost_node::consensus::message::TypeConfig;
use fairpost_proto::ids::Verdict;
use fairpost_proto::log_entry::Command;
use fairpost_tests::Settings;
use fairpost_tests::rogue::{Page, Reign, scripted};
use fairpost_tests::stage::{self, Place};

/// How long a test may take as a whole.
const WHOLE: Duration = Duration::from_secs(900);

/// The shared [stage](stage::Stage), on which what fails panics.
pub(crate) struct Stage(stage::Stage);

impl Deref for Stage {
    type Target = stage::Stage;

    fn deref(&self) -> &stage::Stage {
        &self.0
    }
}

impl DerefMut for Stage {
    fn deref_mut(&mut self) -> &mut stage::Stage {
        &mut self.0
    }
}

/// The test's whole story, in time.
pub(crate) async fn told(story: impl AsyncFnMut()) {
    tokio::time::timeout(WHOLE, scripted(story)).await.expect("told in time");
}

impl Stage {
    /// Takes the place of the leader, or of another node, while all have the same log.
    pub(crate) async fn set(settings: Settings, leader: bool) -> Self {
        let place = if leader { Place::Leader } else { Place::Follower(1) };
        Self(stage::Stage::set(settings, place).await.unwrap())
    }

    /// Takes the leader's place.
    async fn usurped(settings: Settings) -> Self {
        Self::set(settings, true).await
    }

    /// The same, but nobody leads.
    async fn vacant(settings: Settings) -> Self {
        Self(stage::Stage::set(settings, Place::Vacant).await.unwrap())
    }

    pub(crate) fn seal(&self) -> SealedMail {
        self.0.seal().unwrap()
    }

    pub(crate) fn client(&self, first: usize) -> Client {
        self.0.client(first).unwrap()
    }

    fn receipt(&self, sealed: &SealedMail) -> Command {
        self.0.receipt(sealed).unwrap()
    }

    fn withdrawal(&self, sealed: &SealedMail) -> Command {
        self.0.withdrawal(sealed).unwrap()
    }

    fn refusal(&self, sealed: &SealedMail) -> Command {
        self.0.refusal(sealed).unwrap()
    }

    /// What comes next after the log that all have, by this leader.
    fn next(&self, reign: &Reign, command: Command) -> Page {
        self.0.next(reign, command).unwrap()
    }

    /// The rogue's vote for all of this entry, to these nodes.
    async fn lend(&self, page: &Page, nodes: &[usize]) {
        self.0.lend(page, nodes).await.unwrap();
    }

    /// Waits until these nodes have decided the entry of this sequence.
    async fn decided(&self, nodes: &[usize], sequence: u64) {
        self.0.decided(nodes, sequence).await.unwrap();
    }

    /// The verdicts of which there is a token, if the rogue gives its share as well.
    async fn tokens(&self, sealed: &SealedMail) -> BTreeSet<Verdict> {
        self.0.tokens(sealed).await.unwrap()
    }

    /// Waits until the honest nodes have one evidence log.
    async fn agree(&self) {
        self.0.agree().await.unwrap();
    }

    /// What must hold whatever the rogue did to this exchange.
    async fn holds(&self, sealed: &mut SealedMail) {
        Box::pin(self.0.holds(&mut [sealed], &[])).await.unwrap();
    }

    /// The cluster decides another exchange through each node with the rogue silent.
    pub(crate) async fn decides_another(&self) {
        let wrong = self.0.serves().await;
        let logs: String = self.honest.iter().map(|node| self.cluster.log(*node)).collect();
        assert!(wrong.is_empty(), "{wrong:#?}\n{logs}");
    }
}
