//! Looks up recipients' cards (their certified public keys), locally and in other providers' key directories. With a
//! recipient's card a mail is sealed under CMP2, and only the recipient and the sender can read it.
//!
//! # Specification
//!
//! Each provider can offer a directory, as OpenPGP's Web Key Directory does. For `ben@example.net` it is asked over
//! HTTPS:
//!
//! ```text
//! GET https://fairpost.example.net/.well-known/fairpost/card/HASH?l=ben
//! HASH: SHA-256 of the whole address in lower case, "ben@example.net", in 64 hexadecimal digits
//! ```
//!
//! | answer | means |
//! |---|---|
//! | 200 | the card, as `fairpost identity card` prints it. The media type is ignored |
//! | 404 | there is no card for this address, and the mail may be sealed to the address alone |
//! | anything else, or none | unknown for now |
//!
//! Static files named after the hashes, on any web server, are enough. `l`, the part before the @ as it was typed, is
//! for servers that look up more than the hash. The hash is of the whole address, so that one server can serve many
//! domains, whatever host name a proxy in front of it passes on. Redirects are not followed. A card has 64 KiB at most.
//! It is cached for an hour, and a 404 for ten minutes.
//!
//! Cards are signed and certified, so a directory need not be trusted: a card is valid if a CA in a cluster's view
//! certifies its owner.
//!
//! # When a directory does not answer
//!
//! Sealing to the address alone, for somebody who has a card, would let the cluster read the mail. An attacker who can
//! block connections could force that downgrade. But most domains have no directory at all, and their mail can't wait.
//! So, as with mail servers' TLS policies (RFC 8461), the gateway remembers what it has seen: mails to a domain whose
//! directory has served a valid card within 30 days wait for it, and others do not. The configuration can name a
//! directory; that one is waited for from the first mail on. A provider that shuts down its directory should answer 404
//! for a month.

mod local;
mod remote;

use fairpost::{Address, Card};

use crate::config::RecipientKeySources as Sources;
use crate::storage::store::Store;
use local::LocalPublicKeyDirectory;
use remote::RemoteKeyDirectories;
pub(crate) use remote::configured_urls;

/// The URL path of a key directory.
pub(crate) const PATH: &str = "/.well-known/fairpost/card";

/// Looks up the cards of recipients who are not customers.
pub struct RecipientKeyLookup {
    local: LocalPublicKeyDirectory,
    remote: RemoteKeyDirectories,
}

impl RecipientKeyLookup {
    /// Uses these sources. Opens no connection yet.
    ///
    /// # Errors
    ///
    /// When a directory's address is malformed.
    pub(crate) fn new(sources: &Sources, store: &Store) -> anyhow::Result<Self> {
        Ok(Self {
            local: LocalPublicKeyDirectory::new(&sources.folder),
            remote: RemoteKeyDirectories::new(sources, store)?,
        })
    }

    /// The recipient's card, if it is trusted; `None` if the mail is to be sealed to the address alone. The card's
    /// address may differ from the recipient's in letter case, and is the one to seal to.
    ///
    /// # Errors
    ///
    /// When there may be a card that can't be fetched now: the mail has to wait.
    pub(crate) async fn find(
        &self,
        recipient: &Address,
        is_trusted: impl Fn(&Card) -> bool,
    ) -> anyhow::Result<Option<Card>> {
        match self.local.find(recipient).await?.filter(&is_trusted) {
            Some(card) => Ok(Some(card)),
            None => self.remote.find(recipient, is_trusted).await,
        }
    }

    /// Whether `find` may have to wait for another provider.
    pub(crate) fn needs_query(&self, recipient: &Address) -> bool {
        self.remote.needs_query(recipient)
    }
}
