//! One-time codes, which prove access to the recipient's mailbox.
//!
//! # Specification
//!
//! A code has six digits and is valid for [`CODE_LIFETIME`], for one mail. It can be reused, so that pressing a button
//! twice has the same result twice, but closing the mail voids it. Until it has been entered, a request within an hour
//! of the last one sends the same code again, from the same return path, and restarts its lifetime: whichever mail
//! arrives first will do. At most [`MAX_SENT_PER_HOUR`] are sent in an hour. After [`MAX_WRONG_ATTEMPTS`] wrong ones no
//! code is accepted or sent for an hour.
//!
//! # Guarantees
//!
//! - All gateways that share a database share the counts: an attempt is counted in the transaction that checks it.
//! - Whoever reads the database learns no code: it is encrypted by the [`StorageCipher`].

use fairpost::{Span, Timestamp};
use fairpost_proto::os_rng;
use rand::RngExt as _;

use subtle::ConstantTimeEq as _;
use unicode_normalization::UnicodeNormalization as _;

use crate::delivery::gateway::Gateway;
use crate::storage::encryption_at_rest::StorageCipher;
use crate::storage::store::Store;
use crate::storage::store::one_time_codes::CodeRecord as Record;

pub(crate) const HOUR: Span = Span::from_seconds(3600);
pub(crate) const CODE_LIFETIME: Span = Span::from_seconds(15 * 60);
const MAX_SENT_PER_HOUR: u32 = 5;
/// How many wrong codes may be typed before there is a pause of an hour.
const MAX_WRONG_ATTEMPTS: u32 = 10;
/// How many digits a code has.
pub(crate) const DIGITS: usize = 6;
/// What follows a stored code's digits once it was sent again, and once it was entered.
const RESENT_SUFFIX: &[u8] = b"+";
const USED_SUFFIX: &[u8] = b"!";

/// The result of requesting a code.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum IssueResult {
    /// This code is to be sent, with this id in its return path.
    Code { code: String, return_id: String },
    /// The limit on sent codes is reached; no new one is issued before this time.
    TooMany(Timestamp),
    /// Locked out until this time, after too many wrong codes.
    LockedOut(Timestamp),
}

/// The result of checking an entered code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CodeCheck {
    Correct,
    /// The input does not have six digits.
    Missing,
    /// The code is wrong, and this many attempts remain.
    Wrong(u32),
    /// No code is valid now: the last one has expired, or none was sent.
    Expired,
    /// Locked out until this time, after too many wrong codes.
    LockedOut(Timestamp),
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
    pub(crate) async fn count_attempt(
        &self,
        key: &str,
        is_correct: bool,
        now: Timestamp,
    ) -> anyhow::Result<CodeCheck> {
        let count = move |record: &mut Record| {
            // Refresh the record's time, or the clean-up of old codes would delete the count.
            record.created_at = now;
            Ok(if now < record.locked_until {
                CodeCheck::LockedOut(record.locked_until)
            } else {
                record.count_attempt(now, is_correct)
            })
        };
        self.store.change_code_record(key, count).await
    }

    /// Issues the one-time code to send. `key` identifies what the code is for, such as a mail's pickup link.
    pub(crate) async fn issue(&self, key: &str, now: Timestamp) -> anyhow::Result<IssueResult> {
        let code = format!("{:06}", os_rng().random_range(0..1_000_000));
        self.update_record(key, move |record| match record.issue(now, code.as_bytes()) {
            Ok(()) => IssueResult::Code {
                code: String::from_utf8_lossy(record.digits()).into_owned(),
                return_id: record.return_id.clone(),
            },
            Err(refusal) => refusal,
        })
        .await
    }

    /// Undoes the last `issue`, so that it does not count towards the limit. The code is invalidated too, unless an
    /// earlier mail with it may still be on its way.
    pub(crate) async fn cancel_issue(&self, key: &str) -> anyhow::Result<()> {
        self.update_record(key, |record| {
            record.sent_count = record.sent_count.saturating_sub(1);
            if !record.code.ends_with(RESENT_SUFFIX) {
                record.code.clear();
            }
        })
        .await
    }

    /// Checks an entered code, ignoring everything but its digits.
    pub(crate) async fn check(&self, key: &str, entered: &str, now: Timestamp) -> anyhow::Result<CodeCheck> {
        let entered: String = entered.nfkc().filter(char::is_ascii_digit).collect();
        if entered.len() != DIGITS {
            return Ok(CodeCheck::Missing);
        }
        self.update_record(key, move |record| record.check(now, entered.as_bytes())).await
    }

    /// Changes a record with its code decrypted. A code that no key decrypts counts as expired.
    async fn update_record<T: Send + 'static>(
        &self,
        key: &str,
        change: impl FnOnce(&mut Record) -> T + Send + 'static,
    ) -> anyhow::Result<T> {
        let vault = self.vault.clone();
        let change_decrypted = move |record: &mut Record| {
            record.code = vault.decrypt(&record.code).map(|code| code.to_vec()).unwrap_or_default();
            let result = change(record);
            if !record.code.is_empty() {
                record.code = vault.encrypt(&record.code)?;
            }
            Ok(result)
        };
        self.store.change_code_record(key, change_decrypted).await
    }

    /// The record of the currently valid code. Changes nothing.
    pub(crate) async fn current(&self, key: &str, now: Timestamp) -> anyhow::Result<Option<Record>> {
        Ok(self.store.code_record(key).await?.filter(|record| record.is_valid(now)))
    }
}

impl Record {
    fn is_valid(&self, now: Timestamp) -> bool {
        !self.code.is_empty() && now < self.created_at.plus(CODE_LIFETIME) && now >= self.locked_until
    }

    fn digits(&self) -> &[u8] {
        self.code
            .strip_suffix(RESENT_SUFFIX)
            .or_else(|| self.code.strip_suffix(USED_SUFFIX))
            .unwrap_or(&self.code)
    }

    fn issue(&mut self, now: Timestamp, new_code: &[u8]) -> Result<(), IssueResult> {
        if now < self.locked_until {
            return Err(IssueResult::LockedOut(self.locked_until));
        }
        if now >= self.window_start.plus(HOUR) {
            (self.window_start, self.sent_count) = (now, 0);
        }
        if self.sent_count >= MAX_SENT_PER_HOUR {
            return Err(IssueResult::TooMany(self.window_start.plus(HOUR)));
        }
        // A bounce may have shown the code to others.
        let can_reuse_code = !self.code.is_empty()
            && !self.code.ends_with(USED_SUFFIX)
            && !self.is_bounced
            && now < self.created_at.plus(HOUR);
        self.code =
            if can_reuse_code { [self.digits(), RESENT_SUFFIX].concat() } else { new_code.to_owned() };
        // Reuse the return path if possible: greylisting would delay each new one.
        if self.return_id.is_empty() || self.is_bounced {
            self.return_id = crate::model::random_id();
        }
        (self.created_at, self.sent_count, self.is_bounced) = (now, self.sent_count + 1, false);
        Ok(())
    }

    fn check(&mut self, now: Timestamp, entered: &[u8]) -> CodeCheck {
        if now < self.locked_until {
            return CodeCheck::LockedOut(self.locked_until);
        }
        if !self.is_valid(now) {
            return CodeCheck::Expired;
        }
        let is_correct = self.digits().ct_eq(entered).into();
        if is_correct {
            self.code = [entered, USED_SUFFIX].concat();
        }
        self.count_attempt(now, is_correct)
    }

    fn count_attempt(&mut self, now: Timestamp, is_correct: bool) -> CodeCheck {
        if is_correct {
            self.failed_attempts = 0;
            return CodeCheck::Correct;
        }
        self.failed_attempts += 1;
        if self.failed_attempts < MAX_WRONG_ATTEMPTS {
            return CodeCheck::Wrong(MAX_WRONG_ATTEMPTS - self.failed_attempts);
        }
        (self.code, self.failed_attempts, self.locked_until) = (Vec::new(), 0, now.plus(HOUR));
        CodeCheck::LockedOut(self.locked_until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Timestamp {
        Timestamp::from_seconds(1_800_000_000 + seconds).unwrap()
    }

    fn empty_record() -> Record {
        let never = Timestamp::EPOCH;
        Record {
            code: vec![],
            return_id: String::new(),
            is_bounced: false,
            created_at: never,
            window_start: never,
            sent_count: 0,
            failed_attempts: 0,
            locked_until: never,
        }
    }

    fn check(record: &mut Record, now: Timestamp, code: &[u8]) -> CodeCheck {
        record.check(now, code)
    }

    #[test]
    fn a_code_is_good_for_fifteen_minutes() {
        let mut record = empty_record();
        assert_eq!(check(&mut record, at(0), b""), CodeCheck::Expired);
        record.issue(at(0), b"one").unwrap();
        assert_eq!(check(&mut record, at(899), b"one"), CodeCheck::Correct);
        assert_eq!(check(&mut record, at(900), b"one"), CodeCheck::Expired);
    }

    #[test]
    fn a_code_is_replaced_only_after_use() {
        let mut record = empty_record();
        record.issue(at(0), b"one").unwrap();
        record.issue(at(1200), b"two").unwrap();
        assert_eq!(check(&mut record, at(1201), b"one"), CodeCheck::Correct);
        record.issue(at(1202), b"three").unwrap();
        assert_eq!(check(&mut record, at(1203), b"one"), CodeCheck::Wrong(9));
        assert_eq!(check(&mut record, at(1203), b"three"), CodeCheck::Correct);
    }

    #[test]
    fn five_codes_are_sent_in_an_hour() {
        let mut record = empty_record();
        for second in 0..5 {
            record.issue(at(second), b"one").unwrap();
        }
        assert_eq!(record.issue(at(3599), b"one"), Err(IssueResult::TooMany(at(3600))));
        assert_eq!(record.issue(at(3600), b"one"), Ok(()));
    }

    #[test]
    fn ten_wrong_codes_cause_a_lockout_of_an_hour() {
        let mut record = empty_record();
        record.issue(at(0), b"one").unwrap();
        for remaining in (1..10).rev() {
            assert_eq!(check(&mut record, at(1), b"two"), CodeCheck::Wrong(remaining));
        }
        // A new code gives no new tries.
        record.issue(at(2), b"one").unwrap();
        assert_eq!(check(&mut record, at(3), b"two"), CodeCheck::LockedOut(at(3603)));
        assert_eq!(check(&mut record, at(4), b"one"), CodeCheck::LockedOut(at(3603)));
        assert_eq!(record.issue(at(3602), b"one"), Err(IssueResult::LockedOut(at(3603))));
        record.issue(at(3603), b"three").unwrap();
        assert_eq!(check(&mut record, at(3604), b"three"), CodeCheck::Correct);
    }
}
