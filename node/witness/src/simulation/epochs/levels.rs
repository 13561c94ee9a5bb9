//! Commands that raise the level's number in the ledger.

use fairpost_proto::log_entry::Command;
use fairpost_proto::upgrade::{ApprovedUpgrade, Upgrade};
use rand::RngExt as _;

use super::fixture::OPERATOR;
use super::{Cluster, Seat};
use crate::simulation::BYZANTINE;
use crate::testing::signing_key;

impl Cluster<'_> {
    /// The operator asks for a level up to the next view's, or the Byzantine member for any. Both name any epoch.
    pub(super) fn upgrade(&mut self, seat: Seat) {
        let (world, storage) = (&self.plan[seat.0].inputs.world, self.member(seat).storage.clone());
        let level =
            if self.random.random_bool(0.9) { self.random.random_range(0..6) } else { self.random.random() };
        let is_operator = level <= self.plan[1].trust.view().level().get() && self.random.random_bool(0.5);
        let key = if is_operator { signing_key(OPERATOR) } else { world.identities[BYZANTINE].clone() };
        let epoch = self.random.random_range(0..=world.view.epoch() + 1);
        let upgrade = ApprovedUpgrade::new(Upgrade { cluster: world.view.cluster(), epoch, level }, &key);
        let old_level = storage.level(&world.view).get();
        self.run(seat.0).append(Some(storage.branch()), &[Command::Upgrade(upgrade.to_bytes())]);
        let expected =
            if is_operator && epoch == world.view.epoch() { old_level.max(level) } else { old_level };
        assert_eq!(
            storage.level(&world.view).get(),
            expected,
            "not the level that the operator has approved"
        );
    }
}
