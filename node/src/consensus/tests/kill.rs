//! Tests that acknowledged log writes survive when the process is killed repeatedly.

use std::env;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use openraft::storage::{RaftLogStorage as _, RaftLogStorageExt as _};
use openraft::{CommittedLeaderId, EntryPayload, RaftLogReader as _};

use super::mocks::{Disk, fixed_clock, open};
use crate::consensus::LogRetention;
use crate::consensus::log_store::LogStore;
use crate::consensus::types::{Entry, LogId, Proposal, Vote};
use crate::store::{DatabaseKind, Writer};

const ROUNDS: usize = 15;
/// Set in the child process that is to be killed, to the path of its log.
const CHILD_LOG_VARIABLE: &str = "FAIRPOST_TEST_VICTIM";
const TEST_NAME: &str = "consensus::tests::kill::acknowledged_log_writes_survive_a_kill";

fn entry(index: u64) -> Entry {
    let log_id = LogId::new(CommittedLeaderId::new(1, 1), index);
    let proposal = Bytes::from(format!("proposal {index}").repeat(10));
    Entry { log_id, payload: EntryPayload::Normal(Proposal(proposal)) }
}

async fn log(folder: &Path) -> LogStore {
    let db = open(folder, LogStore::COLUMNS).await;
    // On a slow disk, an acknowledgement that did not wait for the write would be far ahead of it at the kill.
    let slow_disk = Disk(db.clone(), |_| {
        thread::sleep(Duration::from_millis(3));
        Ok(())
    });
    let (writer, _) = Writer::start_with(slow_disk, DatabaseKind::Log, |_| {}).unwrap();
    LogStore::open(db, writer, fixed_clock(1), LogRetention::default()).unwrap()
}

async fn last_index_and_term(log: &mut LogStore) -> (Option<u64>, u64) {
    let last = log.get_log_state().await.unwrap().last_log_id.map(|last| last.index);
    (last, log.read_vote().await.unwrap().map_or(0, |vote| vote.leader_id.term))
}

/// Appends entries and saves votes, and reports each acknowledged write on stdout.
async fn write_until_killed(folder: &Path) {
    let mut log = log(folder).await;
    let (last, mut term) = last_index_and_term(&mut log).await;
    let mut next = last.map_or(0, |last| last + 1);
    let report = |kind: &str, number: u64| {
        // The test harness would capture `println!`.
        writeln!(std::io::stdout(), "\nacknowledged {kind} {number}").unwrap();
        std::io::stdout().flush().unwrap();
    };
    loop {
        let count = rand::random_range(1..4);
        log.blocking_append((next..next + count).map(entry)).await.unwrap();
        next += count;
        report("entry", next - 1);
        if rand::random() {
            term += 1;
            log.save_vote(&Vote::new(term, 1)).await.unwrap();
            report("vote", term);
        }
    }
}

#[tokio::test]
async fn acknowledged_log_writes_survive_a_kill() {
    if let Some(folder) = env::var_os(CHILD_LOG_VARIABLE) {
        write_until_killed(Path::new(&folder)).await;
    }
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path().join("log");
    let (mut acked_index, mut acked_term) = (None, 0);
    for round in 0..ROUNDS {
        let mut child = Command::new(env::current_exe().unwrap())
            .args([TEST_NAME, "--exact", "--nocapture"])
            .env(CHILD_LOG_VARIABLE, &folder)
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines().map_while(Result::ok);
        let mut ack_count = 0;
        let mut parse_line = |line: &str| {
            let number =
                |prefix: &str| line.strip_prefix(prefix).map(|number| number.parse::<u64>().unwrap());
            acked_index = number("acknowledged entry ").or(acked_index);
            acked_term = number("acknowledged vote ").unwrap_or(acked_term);
            ack_count += usize::from(line.starts_with("acknowledged"));
            ack_count
        };
        let acks_before_kill = rand::random_range(1..12);
        let reached = lines.by_ref().any(|line| parse_line(&line) >= acks_before_kill);
        assert!(reached, "round {round}: the child exited before it was killed");
        thread::sleep(Duration::from_micros(rand::random_range(0..4000)));
        child.kill().unwrap();
        lines.for_each(|line| _ = parse_line(&line));
        child.wait().unwrap();

        let mut log = log(&folder).await;
        let (last, stored_term) = last_index_and_term(&mut log).await;
        assert!(last >= acked_index, "round {round}: {acked_index:?} was acknowledged, {last:?} is stored");
        assert!(
            stored_term >= acked_term,
            "round {round}: vote {acked_term} was acknowledged, {stored_term} is stored"
        );
        let found = log.try_get_log_entries(0..).await.unwrap();
        let expected: Vec<Entry> = (0..=last.unwrap()).map(entry).collect();
        assert!(found == expected, "round {round}: the entries are not those that were appended");
    }
}
