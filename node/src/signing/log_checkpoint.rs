//! Stores the votes that vouch for a snapshot.

use fairpost_proto::cluster_config::View;
use fairpost_witness::ledger::AppliedEntryRecord;
use fairpost_witness::messages::ReceivedVote;
use fairpost_witness::signing::log_checkpoint::tally;

/// Encodes the valid votes on the log's last block, to be stored with the log. A server that installed the snapshot can
/// then present them to others, even if their authors are gone.
pub(crate) fn keep(view: &View, last_block: AppliedEntryRecord, votes: &[ReceivedVote]) -> Vec<u8> {
    super::store::write_votes(&tally(view, last_block, votes))
}
