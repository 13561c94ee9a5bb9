//! Stores the steps of [direct rounds](crate::direct_rounds), and marks the mails that this server must drive.

use fairpost_proto::cbor::Writer;
use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::{Digest, ExchangeId};
use fairpost_proto::log_entry::{ClientCommand, Command};
use fairpost_witness::direct::{DirectVote, DirectWrite};

use super::forked_log_entries::{put_commands, write_client_command};
use super::{
    ACKNOWLEDGED_LEAVES, ACKNOWLEDGEMENTS, BUNDLE_CERTIFICATES, BUNDLE_EVIDENCE, Error,
    LATEST_DIRECT_CREATION, META, PROMISED_ROUNDS, SIGNATURE_COUNTER, STATEMENTS, Store, VOTED_LEAVES,
    damaged, pending_mail_index, put_receipt, round_key, voted_key, write_acknowledgements, write_promise,
};
use crate::store::{Durability, IdPage, WriteOps};

/// Key prefix, followed by an exchange ID and a round, of the signature number of this server's vote.
const VOTE_NUMBER_PREFIX: &[u8] = b"direct vote ";
/// Key prefix, followed by an exchange ID, of a mail that this server must drive.
const MARK_PREFIX: &[u8] = b"to drive ";

fn vote_number_key(exchange: &ExchangeId, round: VotingRound) -> Vec<u8> {
    [VOTE_NUMBER_PREFIX, &round_key(exchange, round)].concat()
}

fn mark_key(exchange: &ExchangeId) -> Vec<u8> {
    [MARK_PREFIX, exchange.as_bytes()].concat()
}

impl Store {
    /// Atomically syncs these steps, except their tokens, with the signature counter after them.
    pub(crate) async fn put_direct_steps(&self, writes: &[&DirectWrite], number: u64) -> Result<(), Error> {
        let mut ops = WriteOps::new();
        for write in writes {
            put_evidence(&mut ops, write);
            put_signatures(&mut ops, write);
            if write.must_be_handed_over() {
                pending_mail_index::add(&mut ops, &write.exchange);
            }
            if write.needs_driver() {
                ops.put(META, mark_key(&write.exchange), Vec::new());
            }
        }
        if ops.is_empty() {
            return Ok(());
        }
        if let Some(created) = writes.iter().filter_map(|write| Some(write.vote?.created)).max() {
            let latest_creation = created.max(self.latest_direct_creation()?);
            ops.put(META, LATEST_DIRECT_CREATION, latest_creation.millis().to_be_bytes().to_vec());
        }
        ops.put(META, SIGNATURE_COUNTER, number.to_be_bytes().to_vec());
        self.put_latest_signatures(&mut ops);
        self.writer.write(ops, Durability::Synced).await?;
        if writes.iter().any(|write| write.revocation.is_some()) {
            self.revocation_stored.notify_one();
        }
        Ok(())
    }

    /// Waits until a step has stored a revocation since the last call.
    pub(crate) async fn wait_for_direct_revocation(&self) {
        self.revocation_stored.notified().await;
    }

    pub(crate) fn direct_vote_number(
        &self,
        exchange: &ExchangeId,
        round: VotingRound,
    ) -> Result<Option<u64>, Error> {
        let Some(bytes) = self.database.get(META, vote_number_key(exchange, round))? else { return Ok(None) };
        Ok(Some(u64::from_be_bytes(bytes.try_into().map_err(|_| damaged("a direct vote's number"))?)))
    }

    /// One page of the mails that this server must drive.
    pub(crate) fn marked_mails(&self, from: &ExchangeId) -> Result<IdPage, Error> {
        Ok(self.database.exchange_ids(META, MARK_PREFIX, from)?)
    }

    pub(crate) fn is_marked(&self, exchange: &ExchangeId) -> Result<bool, Error> {
        Ok(self.database.get(META, mark_key(exchange))?.is_some())
    }

    pub(crate) async fn unmark(&self, exchange: &ExchangeId) -> Result<(), Error> {
        let mut ops = WriteOps::new();
        ops.delete(META, mark_key(exchange));
        Ok(self.writer.write(ops, Durability::Synced).await?)
    }

    /// One page of the mails that have evidence from a bundle or a direct round.
    pub(crate) fn mails_with_bundle_evidence(&self, from: &ExchangeId) -> Result<IdPage, Error> {
        Ok(self.database.exchange_ids(BUNDLE_EVIDENCE, &[], from)?)
    }
}

/// Adds what others have signed: parties, operators and a quorum.
fn put_evidence(ops: &mut WriteOps, write: &DirectWrite) {
    let exchange = &write.exchange;
    put_commands(ops, write.revocation.iter().map(|(_, revocation)| Command::Revoke(revocation.clone())));
    if let Some(receipt) = &write.receipt {
        put_receipt(ops, exchange, receipt);
    }
    for ClientCommand { verdict, nro, evidence } in &write.evidence {
        let record = write_client_command(*verdict, nro, evidence.as_deref());
        ops.put(BUNDLE_EVIDENCE, [&exchange.as_bytes()[..], Digest::of(&record).as_bytes()].concat(), record);
    }
    if let Some(certificate) = &write.certificate {
        ops.put(BUNDLE_CERTIFICATES, round_key(exchange, certificate.leaf().round), certificate.to_bytes());
    }
    if let Some((round, acknowledgements)) = &write.acknowledgements {
        ops.put(ACKNOWLEDGEMENTS, round_key(exchange, *round), write_acknowledgements(acknowledgements));
    }
}

/// Adds what this server is about to sign.
fn put_signatures(ops: &mut WriteOps, write: &DirectWrite) {
    let exchange = &write.exchange;
    if let Some((leaf, number)) = &write.acknowledged {
        let record = Writer::new().array(2).uint(*number).bytes(leaf.hash().as_bytes()).finish();
        ops.put(ACKNOWLEDGED_LEAVES, round_key(exchange, leaf.round), record);
    }
    if let Some(DirectVote { leaf, signature_number: number, .. }) = &write.vote {
        ops.put(VOTED_LEAVES, voted_key(exchange, leaf.round), leaf.hash().as_bytes().to_vec());
        ops.put(META, vote_number_key(exchange, leaf.round), number.to_be_bytes().to_vec());
    }
    if let Some((round, promise)) = &write.statement {
        ops.put(PROMISED_ROUNDS, exchange.as_bytes(), round.get().to_be_bytes().to_vec());
        ops.put(STATEMENTS, round_key(exchange, *round), write_promise(promise));
    }
}
