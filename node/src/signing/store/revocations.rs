//! Keeps the revocations that this server confirms, because its ledger can lose them to a fork, a snapshot or a crash.

use fairpost_proto::ids::Digest;
use fairpost_proto::log_entry::Command;
use fairpost_proto::revocation::ApprovedRevocation;

use super::forked_log_entries::put_commands;
use super::{Error, META, REVOCATIONS_COPIED, Store};
use crate::store::{Durability, Ledger, WriteOps};

impl Store {
    /// Syncs those of the ledger's revocations that are not durable yet. They are stored like the commands of a
    /// truncated fork, and so are resubmitted after a start if the ledger lacks them.
    pub(crate) async fn keep_revocations(
        &self,
        ledger: &Ledger,
        mut revocations: Vec<(Digest, Vec<u8>)>,
    ) -> Result<(), Error> {
        let (in_force, mut ops) = (ledger.tenure().revocations(), WriteOps::new());
        revocations.retain(|(certificate, _)| in_force.synced_revocation(certificate).is_none());
        put_commands(
            &mut ops,
            revocations.iter().map(|(_, approved_revocation)| Command::Revoke(approved_revocation.clone())),
        );
        if !ops.is_empty() {
            self.writer.write(ops, Durability::Synced).await?;
        }
        for (certificate, approved_revocation) in revocations {
            in_force.mark_synced(certificate, approved_revocation.into());
        }
        Ok(())
    }

    /// Keeps all revocations of the ledger, at the first start at which it is complete or merely truncated. From then
    /// on this server's list counts in a reconfiguration, however short a fork or a crash leaves the ledger.
    pub(crate) async fn copy_revocations_once(&self, ledger: &Ledger) -> Result<(), Error> {
        if self.database.get(META, REVOCATIONS_COPIED)?.is_some()
            || self.last_voted_sequence()? > ledger.last().max(self.truncated_until())
        {
            return Ok(());
        }
        let mut revocations = Vec::new();
        for certificate in ledger.revocation_dates()?.into_keys() {
            revocations.extend(ledger.revocation(&certificate)?.map(|revocation| (certificate, revocation)));
        }
        self.keep_revocations(ledger, revocations).await?;
        let mut ops = WriteOps::new();
        ops.put(META, REVOCATIONS_COPIED, Vec::new());
        self.writer.write(ops, Durability::Synced).await?;
        ledger.tenure().revocations().mark_confirmations_synced();
        Ok(())
    }

    /// Puts the stored revocations into force at start-up. They are stored among the commands of truncated forks.
    pub(crate) fn restore_revocations(&self, ledger: &Ledger) -> Result<(), Error> {
        let in_force = ledger.tenure().revocations();
        for command in self.left_commands()? {
            let Command::Revoke(approved_revocation) = command else { continue };
            let parsed = ApprovedRevocation::parse(&approved_revocation)
                .map_err(|error| Error::Damaged(error.to_string()))?;
            in_force.record(parsed.revocation().certificate, &approved_revocation, 0);
            in_force.mark_synced(parsed.revocation().certificate, approved_revocation.into());
        }
        if self.database.get(META, REVOCATIONS_COPIED)?.is_some() {
            in_force.mark_confirmations_synced();
        }
        Ok(())
    }
}
