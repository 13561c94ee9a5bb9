//! Cards: this provider's customers' for others, and other providers' for this gateway. With a recipient's card a mail is sealed under CMP2,
//! and only the recipient and the sender can read it.
//!
//! # Specification
//!
//! Each provider can offer a directory, as OpenPGP's Web Key Directory does. For `ben@example.net` it is asked over HTTPS:
//!
//! ```text
//! GET https://fairpost.example.net/.well-known/fairpost/card/HASH?l=ben
//! HASH: SHA-256 of the whole address in small letters, "ben@example.net", in 64 hexadecimal digits
//! ```
//!
//! | answer | means |
//! |---|---|
//! | 200 | the card, as `fairpost identity card` prints it. The media type does not count |
//! | 404 | there is no card for this address, and the mail may be sealed to the address alone |
//! | anything else, or none | nobody can tell now |
//!
//! A folder of files named after the hashes, on any web server, is a directory. `l`, the part before the @ as it was typed, is for servers
//! that look further. The hash is of the whole address, so that one server can serve many domains, whatever host name a proxy in front of
//! it passes on. Redirects are not followed. A card has 64 KiB at most. It is kept for an hour, and that there is none for ten minutes.
//!
//! Cards are signed and certified, so a directory is not believed: a card counts if an authority in a cluster's view vouches for its owner.
//!
//! # When a directory does not answer
//!
//! Sealing to the address alone, for somebody who has a card, would let the cluster read the mail. Whoever can cut a line could then have mails
//! sealed so. But most domains have no directory at all, and their mail can't wait. So, as with mail servers' TLS policies (RFC 8461), what was
//! seen before counts: mails to a domain whose directory has given a good card within 30 days wait for it, and others do not. The
//! configuration can name a directory; that one is waited for from the first mail on. A provider that gives up its directory answers 404
//! for a month.

mod folder;
mod mailboxes;
mod remote;
mod server;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;

use fairpost::{Address, Card};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::Gateway;
use crate::store::Store;
use folder::CardFolder;
use remote::Directories;

pub use server::serve;

/// Where cards are asked for.
const PATH: &str = "/.well-known/fairpost/card";

/// The table `[directory]`.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Settings {
    /// Where it listens.
    pub listen: SocketAddr,
    /// A file with the customers' mailboxes, one a line: a list, Postfix's `virtual_mailbox_maps` or Dovecot's `passwd-file`. Who is in it
    /// has a card from the first question on; others have one once they have sent or accepted a mail. Strangers can't have others made.
    pub mailboxes: Option<PathBuf>,
}

/// The table `[cards]`: where recipients' cards are looked for, after those of this provider's own customers.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct Sources {
    /// A folder with cards, in files of any names. It may be missing.
    pub folder: PathBuf,
    /// Whether other providers' directories are asked at `https://fairpost.DOMAIN`. If not, mails to people without a card in the folder are
    /// sealed to the address alone, unless `directories` names their provider.
    pub ask_providers: bool,
    /// Directories of other providers that are not at `https://fairpost.DOMAIN`, by domain: `"example.net" = "https://10.0.0.5:8443"`. Only
    /// what is named here may be in a private network.
    pub directories: BTreeMap<String, String>,
}

impl Default for Sources {
    fn default() -> Self {
        Self { folder: "cards".into(), ask_providers: true, directories: BTreeMap::new() }
    }
}

/// The cards of recipients who are no customers.
pub struct Cards {
    folder: CardFolder,
    directories: Directories,
}

impl Cards {
    /// Looks in these places. Connects nowhere yet.
    ///
    /// # Errors
    ///
    /// When a directory's address is none, or the database can't be written.
    pub async fn open(sources: &Sources, store: &Store) -> anyhow::Result<Self> {
        let directories = Directories::open(sources, store).await?;
        Ok(Self { folder: CardFolder::new(&sources.folder), directories })
    }
}

/// The card of a mail's recipient, if a cluster's authorities vouch for it; none: the mail is to be sealed to the address alone.
///
/// The card's address may differ from the recipient's in capital letters, and is the one to seal to.
///
/// # Errors
///
/// When there may be a card that can't be had now: the mail has to wait.
pub async fn find_card(gateway: &Gateway, recipient: &Address) -> anyhow::Result<Option<Card>> {
    let now = fairpost::now();
    let is_believed =
        |card: &Card| gateway.clusters.iter().any(|cluster| card.check(&cluster.trust(), now).is_ok());
    if gateway.config.is_customer(recipient) {
        let identity = gateway.customers.identity(recipient).await?;
        return Ok(Some(Card::parse(&identity.card(now)?)?).filter(is_believed));
    }
    let Cards { folder, directories } = &gateway.cards;
    match folder.find(recipient).await?.filter(is_believed) {
        Some(card) => Ok(Some(card)),
        None => directories.find(recipient, is_believed).await,
    }
}

/// By what an address is asked for.
pub(crate) fn hash(address: &Address) -> String {
    hex::encode(Sha256::digest(address.as_str().to_ascii_lowercase()))
}

/// Whether two addresses differ in capital letters at most.
fn is_same(one: &Address, other: &Address) -> bool {
    one.as_str().eq_ignore_ascii_case(other.as_str())
}
