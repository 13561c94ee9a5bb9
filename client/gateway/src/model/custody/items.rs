//! All that can be stored for a mail, and everybody who can ask for it.
//!
//! The rules in this directory, and the deletion in `store::purge`, match on these types without a wildcard. So a new
//! variant does not compile until its access, retention, erasure and backup are decided.

use crate::model::Exchange;

/// Declares an enum together with the list of its variants, so that the list can't miss one.
macro_rules! listed_enum {
    ($(#[$attribute:meta])* $name:ident { $($(#[$comment:meta])* $variant:ident,)* }) => {
        $(#[$attribute])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) enum $name { $($(#[$comment])* $variant,)* }

        impl $name {
            #[allow(dead_code, reason = "only tests list the readers")]
            pub(crate) const ALL: &[Self] = &[$(Self::$variant,)*];
        }
    };
}

listed_enum! {
    /// A file that is named after a mail's exchange. Those that best identify their mail come last, and so are deleted
    /// last: an interrupted deletion of files without a row can then be repeated.
    MailFile {
        /// A copy of the mail's rows, from which a restore rebuilds it.
        Record,
        /// The letter in plain text, with the salt of its commitment.
        Opening,
        /// The delivery certificate with the letter: the sealed mail if that was accepted, and else the opening.
        Certificate,
        /// The delivery certificate without content.
        Evidence,
        /// The proof of the outcome. It may have the key that decrypts the sealed mail.
        Proof,
        /// The sealed mail's header, which earlier releases stored in a bucket while the mail was open.
        Header,
        Sealed,
    }
}

listed_enum! {
    /// A group of rows or columns that are deleted together.
    MailRows {
        /// The recipient's page: its link, token, identity, codes and logins.
        Link,
        /// The register's claim to the letter.
        ReceivedLetter,
        /// The entry in the recipient's register, with the letter's hashes.
        ReceivedEntry,
        /// Subject, options and Message-ID, and the messages that have carried reports.
        Details,
        /// The recipient's row in a mailing.
        MailingRow,
        /// Drafts that were copied from the mail, and stored API responses. Each also expires by itself.
        Copies,
        /// The events in the API's feed, and their webhook calls.
        Events,
        Reports,
        /// The sender's record, with the letter's hashes and the terms by which it is found.
        SentRecord,
        /// The timeline, the proof of posting, the copy of the header, and the record of an erasure.
        History,
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Item {
    File(MailFile),
    Rows(MailRows),
}

impl From<MailFile> for Item {
    fn from(file: MailFile) -> Self {
        Self::File(file)
    }
}

impl From<MailRows> for Item {
    fn from(rows: MailRows) -> Self {
        Self::Rows(rows)
    }
}

impl MailFile {
    pub(crate) const fn directory(self) -> &'static str {
        match self {
            Self::Record => "records",
            Self::Opening => "openings",
            Self::Certificate => "certificates",
            Self::Evidence => "evidence",
            Self::Proof => "proofs",
            Self::Header => "headers",
            Self::Sealed => "sealed",
        }
    }

    const fn extension(self) -> &'static str {
        if matches!(self, Self::Certificate | Self::Evidence) { ".pdf" } else { "" }
    }

    /// Its name in the file store.
    pub(crate) fn name(self, exchange: &Exchange) -> String {
        format!("{}/{exchange}{}", self.directory(), self.extension())
    }

    /// The exchange of an entry in its directory, unless that is some other file.
    pub(crate) fn exchange_of(self, entry: &str) -> Option<Exchange> {
        let is_exchange = |stem: &&str| stem.len() == 64 && stem.bytes().all(|byte| byte.is_ascii_hexdigit());
        entry.strip_suffix(self.extension()).filter(is_exchange).map(Exchange::new)
    }
}

listed_enum! {
    /// Whom an item is read for. The front end has established who he is.
    Reader {
        /// The sender's account, through the portal, the API or a notification.
        Sender,
        /// An export for the sender, which the provider can also make for a closed account.
        SenderExport,
        /// Anybody who has the link to the recipient's page.
        LinkHolder,
        /// The recipient on his page, after the code and any second factor.
        Recipient,
        /// A key with which the recipient's program receives mail.
        ReceivingKey,
        /// An export for the recipient, customer or not.
        RecipientExport,
        /// The gateway's own work, such as signing a receipt. `tools/check-layers` keeps the front ends from using it.
        Gateway,
    }
}
