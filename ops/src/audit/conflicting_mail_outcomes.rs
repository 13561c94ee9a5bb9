//! Finds exchanges that have tokens for two verdicts, across all epochs and files.

use std::collections::{HashMap, HashSet};

use fairpost_proto::evidence_log_leaf::Leaf;
use fairpost_proto::ids::{ExchangeId, Verdict};
use fairpost_proto::misconduct::{Equivocation, VerdictSignature};
use fairpost_proto::threshold_signing::Token;
use fairpost_proto::trust::Trust;
use fairpost_proto::verify::check_token;

use super::AuditInput;
use crate::backup::verdict_scan::{ScannedVerdict, each_verdict};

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
        let mut take = |ScannedVerdict { leaf: Leaf { exchange, verdict, .. }, token, .. }| {
            let held = found.get(&exchange).copied();
            if both.is_none()
                && self.twice.contains(&exchange)
                && held.is_none_or(|held| held.verdict != verdict)
                && let Some(Ok(token)) = token.map(|token| Token::parse(&token))
                && check_token(&key, cluster, verdict, exchange, &token).is_ok()
            {
                let signature = VerdictSignature { exchange, verdict, token };
                both = held.map(|held| [held, signature]);
                found.insert(exchange, signature);
            }
        };
        sources.for_each(|source| each_verdict(&source.path, &mut take));
        both.map(|both| Equivocation::Tokens(Box::new(both)))
    }
}
