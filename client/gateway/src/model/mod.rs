//! The things that all layers speak of.

mod json;
mod mail;
mod owner;
mod report;
mod task;

use fairpost::Address;
use rand::RngCore as _;
use sha2::{Digest as _, Sha256};

pub(crate) use json::{Event, MailObject};
pub use mail::{Delivery, Mail, Stage, sealed_file};
pub use owner::{Key, Owner};
pub use report::Report;
pub use task::{Progress, Task};

/// The part behind the `@`.
pub fn domain(address: &Address) -> &str {
    address.as_str().rsplit_once('@').map_or("", |(_, domain)| domain)
}

/// Whether two addresses differ in letter case at most.
pub fn is_same(one: &Address, other: &Address) -> bool {
    one.as_str().eq_ignore_ascii_case(other.as_str())
}

/// The SHA-256 of an address in lower case, by which customers and their cards are looked up.
pub fn address_hash(address: &Address) -> String {
    hex::encode(Sha256::digest(address.as_str().to_ascii_lowercase()))
}

/// 32 hexadecimal digits that nobody can guess.
pub(crate) fn random_id() -> String {
    let mut bytes = [0; 16];
    rand::rngs::OsRng.fill_bytes(&mut bytes);
    hex::encode(bytes)
}
