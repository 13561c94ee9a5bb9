//! The shared fixtures, with this crate's own types.

mod ledger {
    fairpost_fixtures::ledger_fixtures!(crate);
}

pub(crate) use fairpost_fixtures::members::{LIFETIME, TestSigners, after, authority, person};
pub(crate) use fairpost_fixtures::people::{Person, signing_key};

pub(crate) use self::ledger::{LedgerMessages, MemoryLedger};
