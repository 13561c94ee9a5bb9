//! Rate limits that all gateways share. Each borrows a record of one-time codes, under a key that is no link.

use fairpost::{Span, Timestamp};

use super::Store;

pub(crate) enum RateLimit {
    OncePer(Span),
    TimesPer(u32, Span),
}

impl Store {
    /// Counts an attempt, and returns whether it is within the limit.
    pub(crate) async fn pass_rate_limit(
        &self,
        key: &str,
        limit: RateLimit,
        now: Timestamp,
    ) -> anyhow::Result<bool> {
        let change = self.change_code_record(key, move |record| match limit {
            RateLimit::OncePer(_) if now < record.closed_until => Ok(false),
            RateLimit::OncePer(period) => {
                record.closed_until = now.plus(period);
                Ok(true)
            }
            RateLimit::TimesPer(max, period) => {
                if now >= record.counted_from.plus(period) {
                    (record.counted_from, record.sent) = (now, 0);
                }
                (record.made, record.sent) = (now, record.sent.saturating_add(1));
                Ok(record.sent <= max)
            }
        });
        change.await
    }

    /// Changes when a [`RateLimit::OncePer`] lets the next attempt pass.
    pub(crate) async fn reopen_rate_limit(&self, key: &str, at: Timestamp) -> anyhow::Result<()> {
        self.change_code_record(key, move |record| Ok(std::mem::replace(&mut record.closed_until, at)))
            .await
            .map(drop)
    }
}
