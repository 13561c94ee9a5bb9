//! Inspects the traffic that reaches the rogue, to detect leaked secrets.
//!
//! # Specification
//!
//! Every request and response that the rogue receives is searched on arrival for the other members' key shares and
//! identity keys, as stored in their files and in either byte order, and for the plaintext of mails. Signature shares
//! are recorded, and the [`invariants`](crate::invariants) check with the honest nodes whether releasing them was
//! allowed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use fairpost_proto::ids::{ExchangeId, Verdict};
use fairpost_proto::threshold_signing::SignatureShare;
use prost::Message;

/// Fragments of the plaintext of every test mail.
const MAIL_PLAINTEXT: [&[u8]; 2] =
    [b"Zu Ihren H\xc3\xa4nden.", b"\x60\x61\x62\x63\x64\x65\x66\x67\x68\x69\x6a\x6b\x6c\x6d\x6e\x6f"];

/// The origin of a signature share: the node, the exchange and the verdict.
pub type ShareSource = (usize, ExchangeId, Verdict);

#[derive(Default)]
struct Record {
    secrets: Vec<(String, Vec<u8>)>,
    leaks: BTreeSet<String>,
    shares: BTreeMap<ShareSource, SignatureShare>,
    messages: u64,
}

/// A record of what the rogue has received. Clones share their state.
#[derive(Clone, Default)]
pub struct TrafficLog(Arc<Mutex<Record>>);

impl TrafficLog {
    /// Creates a record that watches for these named secrets, and for the plaintext of mails.
    pub fn watching_for(secrets: impl IntoIterator<Item = (String, [u8; 32])>) -> Self {
        let traffic_log = Self::default();
        let mut record = traffic_log.lock();
        for (name, secret) in secrets {
            let reversed = secret.iter().rev().copied().collect();
            record.secrets.extend([(name.clone(), secret.to_vec()), (name, reversed)]);
        }
        record
            .secrets
            .extend(MAIL_PLAINTEXT.map(|content| ("the content of a mail".to_owned(), content.to_vec())));
        drop(record);
        traffic_log
    }

    fn lock(&self) -> MutexGuard<'_, Record> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Searches received bytes for secrets.
    pub fn scan_bytes(&self, bytes: &[u8]) {
        let mut record = self.lock();
        record.messages += 1;
        let found = record.secrets.iter().filter(|(_, secret)| contains(bytes, secret));
        let found: Vec<String> = found.map(|(name, _)| name.clone()).collect();
        record.leaks.extend(found);
    }

    /// Searches a received message for secrets, and returns it.
    pub fn scan_message<M: Message>(&self, message: M) -> M {
        self.scan_bytes(&message.encode_to_vec());
        message
    }

    /// Records a received signature share.
    pub fn record_share(&self, source: ShareSource, share: SignatureShare) {
        self.lock().shares.insert(source, share);
    }

    /// Returns the names of the secrets that have leaked.
    pub fn leaks(&self) -> BTreeSet<String> {
        self.lock().leaks.clone()
    }

    /// Returns the signature shares received so far.
    pub fn shares(&self) -> BTreeMap<ShareSource, SignatureShare> {
        self.lock().shares.clone()
    }

    /// Returns the number of messages received so far.
    pub fn message_count(&self) -> u64 {
        self.lock().messages
    }
}

fn contains(bytes: &[u8], needle: &[u8]) -> bool {
    !needle.is_empty() && memchr::memmem::find(bytes, needle).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_mail;

    #[test]
    fn a_secret_in_the_middle_of_a_message_is_found_in_either_order() {
        let secret: [u8; 32] = std::array::from_fn(|index| index as u8 + 7);
        let traffic_log = TrafficLog::watching_for([("n1's share".to_owned(), secret)]);
        traffic_log.scan_bytes(&[[7; 40].as_slice(), &secret[..31]].concat());
        assert!(traffic_log.leaks().is_empty());
        let reversed: Vec<u8> = secret.iter().rev().copied().collect();
        for leaked in [secret.to_vec(), reversed] {
            let traffic_log = TrafficLog::watching_for([("n1's share".to_owned(), secret)]);
            traffic_log.scan_bytes(&[&[7; 40], leaked.as_slice(), b"and more"].concat());
            assert_eq!(traffic_log.leaks(), BTreeSet::from(["n1's share".to_owned()]));
        }
        assert_eq!(traffic_log.message_count(), 1);
    }

    #[test]
    fn a_piece_of_a_mail_is_found() {
        let mail = test_mail();
        for fragment in [&mail[..400], &mail[5000..6000]] {
            let traffic_log = TrafficLog::watching_for([]);
            traffic_log.scan_bytes(fragment);
            assert_eq!(traffic_log.leaks().len(), 1);
        }
    }
}
