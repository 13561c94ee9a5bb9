//! Finds exchanges that have tokens for two verdicts, across all epochs and files.

use std::collections::{HashMap, HashSet};
use std::fs::File;
use std::io::BufReader;
use std::path::Path;

use fairpost_proto::evidence_log::{EncodedToken, Reader, Record};
use fairpost_proto::evidence_log_leaf::Leaf;
use fairpost_proto::ids::{ExchangeId, Verdict};
use fairpost_proto::misconduct::{Equivocation, VerdictSignature};
use fairpost_proto::threshold_signing::Token;
use fairpost_proto::trust::Trust;
use fairpost_proto::verify::check_token;

use super::AuditInput;
use crate::backup::mail_outcomes_file;

#[derive(Default)]
pub(super) struct ConflictingVerdictDetector {
    /// Exchanges with a token.
    verdicts: HashMap<ExchangeId, Verdict>,
    /// Exchanges for which the files claim tokens for two verdicts; not yet verified.
    twice: HashSet<ExchangeId>,
}

impl ConflictingVerdictDetector {
    /// Notes that some file has a token for this leaf.
    pub(super) fn add(&mut self, leaf: &Leaf) {
        if *self.verdicts.entry(leaf.exchange).or_insert(leaf.verdict) != leaf.verdict {
            self.twice.insert(leaf.exchange);
        }
    }

    /// Rereads the files to find two conflicting tokens. Tokens that do not verify are ignored, because the file's
    /// author may have forged them.
    pub(super) fn find_two<'s>(
        &self,
        trust: &Trust,
        sources: impl Iterator<Item = &'s AuditInput>,
    ) -> Option<Equivocation> {
        if self.twice.is_empty() {
            return None;
        }
        let (cluster, key) = (trust.cluster(), trust.public_key());
        let (mut found, mut both) = (HashMap::<ExchangeId, VerdictSignature>::new(), None);
        let mut take = |Leaf { exchange, verdict, .. }: Leaf, token: EncodedToken| {
            let held = found.get(&exchange).copied();
            if both.is_none()
                && self.twice.contains(&exchange)
                && held.is_none_or(|held| held.verdict != verdict)
                && let Ok(token) = Token::parse(&token)
                && check_token(&key, cluster, verdict, exchange, &token).is_ok()
            {
                let signature = VerdictSignature { exchange, verdict, token };
                both = held.map(|held| [held, signature]);
                found.insert(exchange, signature);
            }
        };
        sources.for_each(|source| each_token(&source.path, &mut take));
        both.map(|both| Equivocation::Tokens(Box::new(both)))
    }
}

/// Calls `take` for each token in the file. Stops silently at a read error, which has already been reported.
fn each_token(path: &Path, take: &mut impl FnMut(Leaf, EncodedToken)) {
    if mail_outcomes_file::is_named_so(path) {
        let Ok(mut reader) = mail_outcomes_file::Reader::open(path) else { return };
        while let Ok(Some(record)) = reader.next() {
            take(record.leaf, record.token);
        }
        return;
    }
    let Ok(file) = File::open(path) else { return };
    let (mut reader, mut leaves) = (Reader::new(BufReader::new(file)), Vec::new().into_iter());
    while let Ok(Some(record)) = reader.next_encoded() {
        match record {
            Record::Entry(entry) => leaves = entry.leaves.into_iter(),
            Record::Kept(kept) => {
                leaves.next().zip(kept.token).into_iter().for_each(|(leaf, token)| take(leaf, token))
            }
            Record::Header(_) | Record::End(_) => {}
        }
    }
}
