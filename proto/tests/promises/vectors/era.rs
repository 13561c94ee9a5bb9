//! Test vectors for the messages with which members reset their Raft log and start a new era.

use fairpost_fixtures::vectors::{after, vector_cluster};
use fairpost_proto::cose::{self, Signed};
use fairpost_proto::ids::{Digest, Timestamp};
use fairpost_proto::quorum::Quorum;
use fairpost_proto::raft_log_reset::{self, EraId, LedgerEntryId, LogResetAnnouncement, ResetVote};
use serde_json::json;

use super::envelope::Envelope;
use super::{VectorFile, check_field, error_text, hex_field, signed_by};
use crate::item::{Item, bytes};

/// The sequence of each member's latest checkpoint.
const CHECKPOINTS: [u64; 4] = [7, 9, 9, 8];

/// Returns `member`'s vote to reset the log and start era `number`.
pub(crate) fn reset_vote(number: u32, member: usize) -> Signed<ResetVote> {
    let (world, last) = (vector_cluster(), CHECKPOINTS[member]);
    let landmarks = [last, last - 1, last - 3]
        .map(|sequence| LedgerEntryId { sequence, history: Digest::of(&sequence.to_be_bytes()) });
    let era = EraId::new(&world.genesis, number);
    let vote = ResetVote { era, clock: after(member as u64), landmarks: landmarks.to_vec() };
    signed_by(vote, &world.members[member])
}

/// Returns the announcement of era `number` with the votes of `members`. It chooses the first of them whose ledger is
/// furthest ahead.
pub(crate) fn reset_announcement(number: u32, members: &[usize]) -> Signed<LogResetAnnouncement> {
    let furthest = members.iter().map(|member| CHECKPOINTS[*member]).max();
    let chosen = members.iter().position(|member| Some(CHECKPOINTS[*member]) == furthest).unwrap() as u64;
    let calls = members.iter().map(|member| reset_vote(number, *member).bytes().to_vec()).collect();
    sign_announcement(number, chosen, calls)
}

fn sign_announcement(number: u32, chosen: u64, calls: Vec<Vec<u8>>) -> Signed<LogResetAnnouncement> {
    let (world, starter) = (vector_cluster(), number as usize % 4);
    let start = LogResetAnnouncement { era: EraId::new(&world.genesis, number), chosen, calls };
    signed_by(start, &world.members[starter])
}

#[test]
fn eras_begin_as_in_the_vectors() {
    let (world, mut vectors) = (vector_cluster(), VectorFile::default());
    let fields = |bytes: &[u8]| json!({ "start": hex::encode(bytes), "era": "1", "sequence": "9" });
    let valid = reset_announcement(1, &[0, 1, 2]);
    vectors.valid("start", "Three members begin at entry 9.", fields(valid.bytes()));
    vectors.valid("all", "All four have called.", fields(reset_announcement(1, &[0, 1, 2, 3]).bytes()));

    let starter = &world.members[1];
    let envelope = Envelope::decode(valid.bytes(), starter);
    let values = vec![
        ("cluster-other", "Another cluster.", 1, bytes([9; 32]), "expected EraId"),
        ("epoch-other", "Another view.", 2, Item::Uint(1), "epoch: 1, number: 1"),
        ("era-first", "Nobody begins the first.", 3, Item::Uint(0), "the era is 0"),
        ("era-large", "Beyond the last.", 3, Item::Uint(1 << 14), "the era is 16384"),
        ("era-other", "It is another member's turn.", 3, Item::Uint(2), "only member 2 may"),
        ("chosen-behind", "Another has come further.", 4, Item::Uint(0), "continues from entry 7"),
        ("chosen-none", "There is no such call.", 4, Item::Uint(3), "already reached entry 9"),
        ("calls-none", "Nobody calls.", 5, Item::Array(vec![]), "the calls has length 0"),
    ];
    vectors.envelope_faults("", &envelope, values, fields);
    let calls = |number, members: &[usize]| {
        members.iter().map(|member| reset_vote(number, *member).bytes().to_vec()).collect::<Vec<_>>()
    };
    let mut add_invalid = |name, meaning, error, chosen, calls| {
        vectors.invalid(name, meaning, error, fields(sign_announcement(1, chosen, calls).bytes()));
    };
    add_invalid(
        "two",
        "Two are too few.",
        "2 members voted to discard the stalled Raft log",
        1,
        calls(1, &[0, 1]),
    );
    add_invalid("twice", "One member twice.", "must be sorted by member", 1, calls(1, &[0, 1, 1]));
    add_invalid("disorder", "Not in the view's order.", "must be sorted by member", 0, calls(1, &[1, 0, 2]));
    add_invalid("call-other", "Calls for another era.", "number: 2", 1, calls(2, &[0, 1, 2]));
    let with_changed_vote = |change: &dyn Fn(&mut ResetVote)| {
        let mut payload = reset_vote(1, 3).payload().clone();
        change(&mut payload);
        let signed = signed_by(payload, &world.members[3]);
        [calls(1, &[0, 1]), vec![signed.bytes().to_vec()]].concat()
    };
    let error = "a landmark is 8, expected one before the last";
    let same_twice = with_changed_vote(&|vote| vote.landmarks = vec![vote.landmarks[0]; 2]);
    add_invalid("landmark-twice", "Landmarks go back.", error, 1, same_twice);
    let first = LedgerEntryId { sequence: 0, history: Digest::new([0; 32]) };
    let zero = with_changed_vote(&|vote| vote.landmarks.push(first));
    add_invalid("landmark-zero", "There is no entry 0.", "a landmark is 0", 1, zero);
    let mut corrupted = calls(1, &[0, 1, 2]);
    *corrupted[2].last_mut().unwrap() ^= 1;
    add_invalid("call-forged", "A call that its member has not signed.", "is not by key", 1, corrupted);
    vectors.check("era.json", |vector| {
        let signed =
            Signed::<LogResetAnnouncement>::parse(&hex_field(vector, "start")).map_err(error_text)?;
        let beginning = raft_log_reset::check(&world.genesis, &signed).map_err(error_text)?;
        check_field(vector, "era", beginning.era)?;
        check_field(vector, "sequence", beginning.landmarks[0].sequence)
    });
}

#[test]
fn the_largest_clusters_announcement_fits_the_size_limit() {
    let world = vector_cluster();
    let era = EraId { cluster: world.cluster(), epoch: u32::MAX, number: raft_log_reset::LAST };
    let landmarks = (0..raft_log_reset::LANDMARKS as u64)
        .map(|distance| LedgerEntryId { sequence: u64::MAX - distance, history: Digest::of(b"history") })
        .collect();
    let key = &world.members[0];
    let largest_vote = signed_by(ResetVote { era, clock: Timestamp::MAX, landmarks }, key);
    let announcement =
        sign_announcement(era.number, 0, vec![largest_vote.bytes().to_vec(); Quorum::MAX_SERVERS]);
    Signed::<LogResetAnnouncement>::parse(announcement.bytes()).unwrap();

    let oversized = Signed::<LogResetAnnouncement>::parse(&announcement.bytes().repeat(2));
    assert!(matches!(oversized, Err(cose::Error::TooLarge { .. })));
}
