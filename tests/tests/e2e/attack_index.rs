//! The attacks within the threat model (docs/internals/threat-model.md), each with its defence and the tests that show
//! it.
//!
//! Some attacks are stopped by more than one safety check, so their tests still pass if a single check is disabled.
//!
//! # Senders, recipients and outsiders
//!
//! - If a sender encrypts garbage instead of a mail, the recipient can prove the fraud.
//!   `garbage_under_a_valid_lock_gives_a_fraud_proof_that_verifies`.
//! - Before signing a receipt, the recipient detects if the mail's encrypted key is malformed or copied from another
//!   mail. `no_receipt_is_signed_for_an_invalid_mail`,
//!   `a_copy_spliced_from_another_exchange_is_refused`.
//! - If the sender withdraws a mail while the recipient accepts it, only the first request counts.
//!   `no_order_of_commands_decides_an_exchange_twice`.
//! - Servers and verifiers detect a forged receipt or an altered proof. `a_proof_with_a_flipped_bit_is_refused`.
//! - `fairpost open` does not let escape sequences in a mail reach the user's terminal.
//!   `control_characters_are_replaced_on_a_terminal`.
//! - The recipient cannot decrypt a mail without accepting it. `only_the_token_for_its_message_opens`.
//! - The recipient cannot deny having received a mail after reading it, because a quorum has stored the receipt.
//!   `one_honest_node_with_the_evidence_is_enough_for_the_sender_whatever_others_deny`.
//! - A recipient who submits the signed receipt to fewer servers than a quorum gets no part of the mail's decryption
//!   key. `a_share_needs_a_certificate_whatever_the_member_voted`.
//! - A recipient cannot accept a mail after its deadline, or after refusing it.
//!   `a_receipt_counts_before_the_deadline_and_an_expiry_after_the_grace`.
//! - Servers queue requests fairly per IP address, so a client that floods them or never reads its responses cannot
//!   block other clients. `two_sources_do_not_keep_a_third_out`.
//! - Overloaded servers shed load, and never treat a slow member as Byzantine.
//!   `an_outage_under_load_sheds_and_recovers`, `slowness_and_outages_are_no_stall`.
//! - Every decoder is fuzzed with malformed input. `signed_objects_survive_fuzzing`.
//! - Clients detect an impersonated server, and any tampering with the cluster's public key file.
//!   `a_trust_file_with_a_flipped_bit_is_refused`, `a_client_refuses_another_identity`.
//! - The gateway encrypts mails at rest. `new_mails_are_unreadable_on_disk`.
//! - A name-constrained CA cannot certify an address in another domain.
//!   `a_name_constrained_ca_certifies_only_its_domains`.
//! - Nobody can choose the cluster's members without the approval of a quorum of operators.
//!   `a_proposal_needs_its_threshold_of_distinct_operators`.
//! - The other servers detect a server that was restored from an old disk image.
//!   `a_rolled_back_node_learns_it_from_peers_and_stops_signing`.
//!
//! # A Byzantine member
//!
//! - A leader cannot release a mail's key without the recipient's valid receipt, because every server verifies it.
//!   `a_leader_that_orders_a_release_without_a_receipt_gets_no_vote_for_it`.
//! - A leader cannot give a mail two outcomes by sending its followers two different logs and voting for both.
//!   `with_two_logs_and_a_liar_there_are_never_two_tokens`.
//! - If a malicious leader makes the servers disagree about a mail's outcome, they vote again.
//!   `with_a_liar_and_late_entries_every_exchange_is_decided`.
//! - If a member helps to sign a mail's outcome and then withholds the resulting threshold signature, the honest
//!   servers can still obtain it. `an_existing_token_reaches_members_that_promised_a_later_round`,
//!   `a_forked_member_gives_its_share_for_a_bundle`.
//! - A Byzantine leader cannot help a recipient decrypt a mail while it hides the recipient's receipt from all but one
//!   server. `a_receipt_that_a_leader_sends_to_one_node_opens_no_mail_until_replicated`.
//! - If a member withholds a proof or gives false answers, clients ask other servers.
//!   `a_lying_contact_cannot_withhold_a_verdict_or_proof`.
//! - Servers compare each log entry's timestamp with their own clocks, and so detect a leader that falsifies it.
//!   `votes_for_late_entries_are_found`, `an_entry_from_the_future_is_not_stored`.
//! - A member cannot act as Raft leader without signed election votes from a majority.
//!   `a_leader_without_a_majority_of_grants_is_not_followed`.
//! - Followers replace a leader that stalls or that ignores some clients. `a_leader_that_does_nothing_is_replaced`,
//!   `a_censoring_leader_is_replaced_under_overload`.
//! - They also replace one that ignores a later voting round or a revocation.
//!   `a_leader_that_ignores_rounds_is_replaced`, `a_leader_that_ignores_revocations_is_replaced`.
//! - Direct rounds end a mail whose rounds the leader hides or aborts. `hiding_a_round_from_one_member_fails`,
//!   `hiding_the_first_round_fails`, `aborting_each_round_with_the_next_fails`.
//! - A member cannot make the others suspect a leader over a command for which nobody votes.
//!   `probes_for_undecidable_commands_depose_nobody`.
//! - Leader leases and exponential backoff limit how often a member can trigger elections.
//!   `one_members_suspicions_and_vote_requests_depose_no_leader`,
//!   `a_candidate_is_rate_limited_while_nobody_leads`, `a_vote_request_deposes_no_leader`.
//! - Byzantine members cannot keep the leadership by passing it among themselves.
//!   `byzantine_members_cannot_rotate_leadership`.
//! - If a leader sends its followers conflicting logs and then disappears, they recover by truncating their Raft
//!   logs. `three_forked_followers_converge`.
//! - Byzantine members' votes alone make no honest server truncate its Raft log, although one that forks the log causes
//!   that. `f_byzantine_members_and_old_votes_cause_no_truncation`.
//! - Operators can replace a member that keeps stopping the log, and lose no proof.
//!   `mails_outlast_three_ledgers`, `replacement_works_during_the_attack`.
//! - A member that sends invalid, stale or no signature shares cannot keep the others from creating a valid threshold
//!   signature. `stale_missing_and_foreign_shares_of_a_member_spoil_no_token`,
//!   `a_sender_of_invalid_shares_is_asked_last_until_cleared`.
//! - A new member detects forged data when it fetches the records of past mails.
//!   `a_byzantine_source_cannot_spoil_history`.
//! - A member cannot take a proof away by marking its evidence as erased. `false_erasures_cost_no_proof`,
//!   `closings_and_forwarded_answers_erase_nothing`, `a_premature_claim_of_erased_evidence_is_rejected`.
//! - A member that sends its history without end keeps nobody from catching up. `an_endless_source_blocks_no_catch_up`.
//! - A member that hides receipts or lies during a reconfiguration cannot change a mail's outcome, or make the cluster
//!   sign a second one. `no_mail_is_decided_on_both_sides`, `verdicts_outlast_changes_in_quick_succession`,
//!   `a_withheld_closing_loses_no_verdict`, `a_false_closing_changes_no_verdict`.
//! - A member cannot block a reconfiguration by not responding or by making conflicting proposals.
//!   `a_lone_signature_hangs_no_change`, `members_alone_choose_no_next_view`.
//! - Replayed requests and votes have no effect, because each signed message states what it applies to.
//!   `a_request_replayed_by_a_contact_has_no_further_effect`,
//!   `a_leader_without_a_majoritys_grants_is_rejected`.
//! - A member cannot starve the others with a flood of requests, because every server has a separate queue for each
//!   peer. `a_flooding_member_blocks_no_exchange`.
//! - A member cannot run operator commands on another member, such as draining it.
//!   `a_members_key_cannot_administer_other_members`.
//! - Each record in a server's write-ahead log starts with a secret marker, so crash recovery never mistakes data from
//!   a malicious peer for a record. `payload_is_never_mistaken_for_a_record`.
//! - A follower rejects a Raft snapshot that is corrupt or never ends.
//!   `a_node_rejects_an_invalid_snapshot_and_keeps_running`.
//! - Two conflicting signatures prove that a member has misbehaved and bar it from being leader, and nobody can forge
//!   them for an honest member. `verify_says_which_server_contradicted_itself`,
//!   `a_convicted_member_is_followed_no_more`, `no_honest_member_can_be_convicted`.
//! - A member that cheats in distributed key generation is exposed, does not learn the key, and cannot cause two keys
//!   to be generated. `a_ceremony_with_rogues_yields_a_key_or_reports_why_not`,
//!   `once_the_key_is_fixed_no_other_attempt_begins`.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// Collects the names of all functions in the Rust sources below this directory.
fn collect_function_names(folder: &Path, found: &mut BTreeSet<String>) {
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() && !path.ends_with("target") {
            collect_function_names(&path, found);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let text = fs::read_to_string(&path).unwrap();
            let names = text.split("fn ").skip(1).filter_map(|rest| rest.split(['(', '<']).next());
            found.extend(names.map(str::to_owned));
        }
    }
}

#[test]
fn every_test_in_the_threat_model_exists() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let mut defined_functions = BTreeSet::new();
    for folder in ["proto", "node", "client", "ops", "tests"] {
        collect_function_names(&root.join(folder), &mut defined_functions);
    }
    let header: String =
        include_str!("attack_index.rs").lines().filter(|line| line.starts_with("//!")).collect();
    let quoted = header.split('`').skip(1).step_by(2);
    let tests: Vec<&str> = quoted.filter(|name| name.matches('_').count() >= 2).collect();
    assert!(tests.len() > 30, "the list names only {} tests", tests.len());
    let missing: Vec<_> = tests.iter().filter(|name| !defined_functions.contains(**name)).collect();
    assert!(missing.is_empty(), "{missing:#?}");
}
