//! One-time codes, which prove access to the recipient's mailbox.
//!
//! # Specification
//!
//! A code has six digits and is valid for [`LIFETIME`], for one mail. It can be reused, so that pressing a button twice
//! has the same result twice. A new code replaces it. At most [`MOST_SENT`] are sent in an hour. After [`MOST_WRONG`]
//! wrong ones no code is accepted or sent for an hour.
//!
//! # Guarantees
//!
//! - All gateways that share a database share the counts: an attempt is counted in the transaction that checks it.
//! - Whoever reads the database learns no code: it is encrypted by the [`StorageCipher`].

use anyhow::Context as _;
use fairpost::{Span, Timestamp};
use rand::Rng as _;
use rand::rngs::OsRng;

use subtle::ConstantTimeEq as _;

use crate::Gateway;
use crate::encryption_at_rest::StorageCipher;
use crate::store::Store;
use crate::store::one_time_codes::CodeRecord as Record;

pub(crate) const HOUR: Span = Span::from_seconds(3600);
/// How long a code is valid.
pub(crate) const LIFETIME: Span = Span::from_seconds(15 * 60);
/// How many codes are sent within an hour.
const MOST_SENT: u32 = 5;
/// How many wrong codes may be typed before there is a pause of an hour.
const MOST_WRONG: u32 = 10;
/// When nothing of a code counts any more.
const FORGOTTEN: Span = Span::from_seconds(86_400);
/// How many digits a code has.
pub(crate) const DIGITS: usize = 6;

/// The result of requesting a code.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum IssueResult {
    /// This code is to be sent, with this id in its return path.
    Code { code: String, return_id: String },
    /// The limit on sent codes is reached; no new one is issued before this time.
    TooMany(Timestamp),
    /// Locked out until this time, after too many wrong codes.
    Closed(Timestamp),
}

/// The result of checking an entered code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CodeCheck {
    Right,
    /// The input does not have six digits.
    Missing,
    /// The code is wrong, and this many attempts remain.
    Wrong(u32),
    /// No code is valid now: the last one has expired, or none was sent.
    Old,
    /// Locked out until this time, after too many wrong codes.
    Closed(Timestamp),
}

/// The codes of all mails.
pub(crate) struct OneTimeCodes<'a> {
    pub(crate) store: &'a Store,
    pub(crate) vault: &'a StorageCipher,
}

impl<'a> OneTimeCodes<'a> {
    pub(crate) const fn of(gateway: &'a Gateway) -> Self {
        Self { store: &gateway.store, vault: &gateway.vault }
    }

    /// Counts an attempt at a secret that is stored elsewhere. During a lockout, even the right one is refused.
    pub(crate) async fn count_try(
        &self,
        key: &str,
        is_right: bool,
        now: Timestamp,
    ) -> anyhow::Result<CodeCheck> {
        let count = move |record: &mut Record| {
            // Keeps the count from being forgotten as that of an old code.
            record.made = now;
            Ok(if now < record.closed_until {
                CodeCheck::Closed(record.closed_until)
            } else {
                record.count(now, is_right)
            })
        };
        self.store.change_code_record(key, count).await
    }

    /// Issues a new code for this link, which replaces the previous one.
    pub(crate) async fn issue(&self, link: &str, now: Timestamp) -> anyhow::Result<IssueResult> {
        let code = format!("{:06}", OsRng.gen_range(0..1_000_000));
        let encrypted = self.vault.encrypt(code.as_bytes())?;
        let long_ago = Timestamp::from_millis(now.millis().saturating_sub(FORGOTTEN.millis()));
        self.store.remove_old_codes(long_ago.unwrap_or(Timestamp::EPOCH)).await?;
        let issue = move |record: &mut Record| {
            let issued = record.issue(now, &encrypted);
            Ok(issued.map_or_else(
                |refused| refused,
                |()| IssueResult::Code { code, return_id: record.return_id.clone() },
            ))
        };
        self.store.change_code_record(link, issue).await
    }

    /// Cancels the last code because it could not be sent, so that it does not count towards the limit.
    pub(crate) async fn take_back(&self, link: &str) -> anyhow::Result<()> {
        self.store
            .change_code_record(link, |record| {
                (record.code, record.sent) = (Vec::new(), record.sent.saturating_sub(1));
                Ok(())
            })
            .await
    }

    /// Checks an entered code, ignoring everything but its digits.
    pub(crate) async fn check(&self, link: &str, typed: &str, now: Timestamp) -> anyhow::Result<CodeCheck> {
        let typed: String = typed.chars().filter(char::is_ascii_digit).collect();
        if typed.len() != DIGITS {
            return Ok(CodeCheck::Missing);
        }
        let vault = self.vault.clone();
        let is_right = move |encrypted: &[u8]| {
            let code =
                vault.decrypt(encrypted).context("cannot decrypt a one-time code stored in the database")?;
            Ok(bool::from(code.as_slice().ct_eq(typed.as_bytes())))
        };
        self.store.change_code_record(link, move |record| record.check(now, is_right)).await
    }

    /// The record of the currently valid code. Changes nothing.
    pub(crate) async fn current(&self, link: &str, now: Timestamp) -> anyhow::Result<Option<Record>> {
        Ok(self.store.code_record(link).await?.filter(|record| record.is_good(now)))
    }
}

impl Record {
    fn is_good(&self, now: Timestamp) -> bool {
        !self.code.is_empty() && now < self.made.plus(LIFETIME) && now >= self.closed_until
    }

    fn issue(&mut self, now: Timestamp, encrypted: &[u8]) -> Result<(), IssueResult> {
        if now < self.closed_until {
            return Err(IssueResult::Closed(self.closed_until));
        }
        if now >= self.counted_from.plus(HOUR) {
            (self.counted_from, self.sent) = (now, 0);
        }
        if self.sent >= MOST_SENT {
            return Err(IssueResult::TooMany(self.counted_from.plus(HOUR)));
        }
        (self.code, self.made, self.sent) = (encrypted.to_owned(), now, self.sent + 1);
        (self.return_id, self.is_bounced) = (crate::model::random_id(), false);
        Ok(())
    }

    fn check(
        &mut self,
        now: Timestamp,
        is_right: impl FnOnce(&[u8]) -> anyhow::Result<bool>,
    ) -> anyhow::Result<CodeCheck> {
        if now < self.closed_until {
            return Ok(CodeCheck::Closed(self.closed_until));
        }
        if !self.is_good(now) {
            return Ok(CodeCheck::Old);
        }
        Ok(self.count(now, is_right(&self.code)?))
    }

    fn count(&mut self, now: Timestamp, is_right: bool) -> CodeCheck {
        if is_right {
            self.wrong = 0;
            return CodeCheck::Right;
        }
        self.wrong += 1;
        if self.wrong < MOST_WRONG {
            return CodeCheck::Wrong(MOST_WRONG - self.wrong);
        }
        (self.code, self.wrong, self.closed_until) = (Vec::new(), 0, now.plus(HOUR));
        CodeCheck::Closed(self.closed_until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Timestamp {
        Timestamp::from_seconds(1_800_000_000 + seconds).unwrap()
    }

    fn fresh() -> Record {
        let never = Timestamp::EPOCH;
        Record {
            code: vec![],
            return_id: String::new(),
            is_bounced: false,
            made: never,
            counted_from: never,
            sent: 0,
            wrong: 0,
            closed_until: never,
        }
    }

    fn typed(record: &mut Record, now: Timestamp, code: &[u8]) -> CodeCheck {
        record.check(now, |right| Ok(right == code)).unwrap()
    }

    #[test]
    fn a_code_is_good_for_fifteen_minutes() {
        let mut record = fresh();
        assert_eq!(typed(&mut record, at(0), b""), CodeCheck::Old);
        record.issue(at(0), b"one").unwrap();
        assert_eq!(typed(&mut record, at(899), b"one"), CodeCheck::Right);
        assert_eq!(typed(&mut record, at(900), b"one"), CodeCheck::Old);
    }

    #[test]
    fn a_new_code_replaces_the_last() {
        let mut record = fresh();
        record.issue(at(0), b"one").unwrap();
        record.issue(at(1), b"two").unwrap();
        assert_eq!(typed(&mut record, at(2), b"one"), CodeCheck::Wrong(9));
        assert_eq!(typed(&mut record, at(2), b"two"), CodeCheck::Right);
    }

    #[test]
    fn five_codes_are_sent_in_an_hour() {
        let mut record = fresh();
        for second in 0..5 {
            record.issue(at(second), b"one").unwrap();
        }
        assert_eq!(record.issue(at(3599), b"one"), Err(IssueResult::TooMany(at(3600))));
        assert_eq!(record.issue(at(3600), b"one"), Ok(()));
    }

    #[test]
    fn ten_wrong_codes_end_it_for_an_hour() {
        let mut record = fresh();
        record.issue(at(0), b"one").unwrap();
        for left in (1..10).rev() {
            assert_eq!(typed(&mut record, at(1), b"two"), CodeCheck::Wrong(left));
        }
        // A new code gives no new tries.
        record.issue(at(2), b"one").unwrap();
        assert_eq!(typed(&mut record, at(3), b"two"), CodeCheck::Closed(at(3603)));
        assert_eq!(typed(&mut record, at(4), b"one"), CodeCheck::Closed(at(3603)));
        assert_eq!(record.issue(at(3602), b"one"), Err(IssueResult::Closed(at(3603))));
        record.issue(at(3603), b"three").unwrap();
        assert_eq!(typed(&mut record, at(3604), b"three"), CodeCheck::Right);
    }
}
