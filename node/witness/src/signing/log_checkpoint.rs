//! Checkpoints: establishes that a quorum signed a log, for a server that receives it in a snapshot.
//!
//! A vote names the log's size and root after an entry, whichever leaves it is for ([`fairpost_proto::vote`]). Its
//! author has rebuilt that log from the first leaf, so of `q` authors at least `q - f` have done so honestly.

use std::collections::BTreeSet;

use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::Signed;
use fairpost_proto::vote::Vote;

use super::vote_tally::{CountedVote, ReceivedVote, Tally, VoteBitmap};
use crate::ledger::{AppliedEntryRecord, MerkleRootAtEntry};
use crate::messages::signer::{author, signed_by};

/// The indexes of the members that have a validly signed vote for exactly this log among `votes`.
pub fn signers(view: &View, root: &MerkleRootAtEntry, votes: &[ReceivedVote]) -> BTreeSet<u16> {
    let mut signers = BTreeSet::new();
    for received in votes {
        if is_vote_for_log(root, &received.vote)
            && let Ok((index, _)) = author(view, &received.vote)
            && !signers.contains(&index)
            && signed_by(view, &received.vote).is_ok()
        {
            signers.insert(index);
        }
    }
    signers
}

/// Whether the vote names exactly this log, regardless of its signer.
fn is_vote_for_log(root: &MerkleRootAtEntry, vote: &Signed<Vote>) -> bool {
    let vote = vote.payload();
    (vote.sequence, vote.log_size, vote.log_root) == (root.sequence, root.size, root.root)
}

/// The valid ones of these votes on the log's last block.
pub fn tally(view: &View, last_block: AppliedEntryRecord, votes: &[ReceivedVote]) -> Tally {
    let (root, leaf_count) = (MerkleRootAtEntry::from(&last_block), last_block.leaves.len());
    let mut tally = Tally::new(last_block);
    for ReceivedVote { vote, leaves } in
        votes.iter().filter(|received| is_vote_for_log(&root, &received.vote))
    {
        if let Some(leaves) = VoteBitmap::parse(leaves, leaf_count) {
            // Skip an invalid vote: the member that relayed it may have altered it.
            let _ = tally.add(view, CountedVote { vote: vote.clone(), leaves });
        }
    }
    tally
}

#[cfg(test)]
mod tests {
    use fairpost_proto::ids::{Digest, Verdict};

    use super::*;
    use crate::signing::vote_tally::{self, InvalidVoteReason};
    use crate::testing::MemoryLedger;
    use crate::testing::{TestSigners, after};

    #[test]
    fn each_signer_of_exactly_this_log_counts_once() {
        let world = TestSigners::new();
        let root = MerkleRootAtEntry { sequence: 7, size: 9, root: Digest::of(b"root") };
        let honest = *world.vote(0, 7, |vote| (vote.log_size, vote.log_root) = (9, root.root)).payload();
        let sign = |vote: &Vote, member: usize, key: usize| {
            let vote = Signed::sign(*vote, world.key(member), &world.identities[key]);
            ReceivedVote { vote, leaves: Vec::new() }
        };
        let other = Vote { ballot: Digest::of(b"another ballot"), ..honest };
        let votes = [sign(&honest, 0, 0), sign(&other, 0, 0), sign(&other, 2, 2)];
        assert_eq!(signers(&world.view, &root, &votes), BTreeSet::from([0, 2]));

        let changed = [
            Vote { sequence: 8, ..honest },
            Vote { log_size: 8, ..honest },
            Vote { log_root: Digest::of(b"other"), ..honest },
            Vote { epoch: 1, ..honest },
        ];
        for vote in changed {
            assert!(signers(&world.view, &root, &[sign(&vote, 1, 1)]).is_empty(), "{vote:?}");
        }
        assert!(signers(&world.view, &root, &[sign(&honest, 1, 3)]).is_empty(), "a wrong key");
    }

    #[test]
    fn a_quorum_vouches_only_for_the_log_that_it_signed() {
        let (world, mut ledger) = (TestSigners::new(), MemoryLedger::new());
        ledger.order(&world, after(11), &[world.command(1, Verdict::Released)]);
        let block = ledger.blocks.remove(0);
        let (all, none) = (VoteBitmap::of(1, [0]), VoteBitmap::none(1));
        let vote = |member, leaves: &VoteBitmap, number, size, root| CountedVote {
            vote: world.vote(member, 1, |vote| {
                (vote.ballot, vote.number) = (vote_tally::root(&block, leaves), number);
                (vote.log_size, vote.log_root) = (size, root);
            }),
            leaves: leaves.clone(),
        };
        let other = Digest::of(b"another history with the same leaf");
        let mut tally = Tally::new(block.clone());
        for (member, root) in [(0, block.log_root), (1, block.log_root), (2, other)] {
            assert!(tally.add(&world.view, vote(member, &all, 5, 1, root)).unwrap());
        }
        assert_eq!(tally.certified(&world.view), all, "the leaf has a quorum");
        assert!(!tally.is_checkpointed(&world.view), "the log root has no quorum");

        // A later vote may replace an empty ballot from another branch. No vote replaces a newer or a non-empty one.
        let old_root = Digest::of(b"a branch");
        assert!(tally.add(&world.view, vote(3, &none, 7, 0, old_root)).unwrap());
        let older_vote = tally.add(&world.view, vote(3, &all, 6, 1, block.log_root));
        assert!(matches!(older_vote, Err(InvalidVoteReason::Equivocation { .. })), "{older_vote:?}");
        assert!(tally.add(&world.view, vote(3, &all, 8, 1, block.log_root)).unwrap());
        assert!(tally.is_checkpointed(&world.view));
        let second_vote = tally.add(&world.view, vote(2, &all, 9, 1, block.log_root));
        assert!(matches!(second_vote, Err(InvalidVoteReason::Equivocation { .. })), "{second_vote:?}");
        assert!(tally.add(&world.view, vote(3, &none, 9, 2, old_root)).is_err());
        let replaced = tally.add(&world.view, vote(3, &none, 7, 0, old_root));
        assert!(matches!(replaced, Ok(false)), "a replaced vote is no equivocation: {replaced:?}");
        assert!(tally.is_checkpointed(&world.view));
    }
}
