//! Who gets which item. Access ends when an item is deleted for a party, and not by the clock.

use fairpost::{Protocol, Verdict};

use super::Item::{File, Rows};
use super::MailFile::{Certificate, Evidence, Header, Opening, Proof, Record, Sealed};
use super::MailRows::{
    Copies, Details, Events, History, Link, MailingRow, ReceivedEntry, ReceivedLetter, Reports, SentRecord,
};
use super::{Custody, Item, Reader};

impl Custody {
    pub(crate) fn may_read(&self, reader: Reader, item: impl Into<Item>) -> bool {
        let item = item.into();
        let has_page = self.page.is_some() && !self.is_erased;
        match reader {
            Reader::Sender => {
                self.sent.as_ref().is_none_or(|sent| !sent.is_account_closed) && self.sender_gets(item)
            }
            Reader::SenderExport => self.sender_gets(item),
            Reader::LinkHolder => has_page && self.link_holder_gets(item),
            Reader::Recipient => has_page && self.recipient_gets(item, true),
            Reader::ReceivingKey => {
                self.received.as_ref().is_some_and(|entry| !entry.is_account_closed)
                    && self.recipient_gets(item, !self.is_guarded())
            }
            Reader::RecipientExport => {
                (has_page || self.received.is_some()) && self.recipient_gets(item, !self.is_guarded())
            }
            Reader::Gateway => self.is_stored(item),
        }
    }

    /// The sender of a lost mail gets its certificates too.
    fn sender_gets(&self, item: Item) -> bool {
        let has_record = self.sent.is_some();
        let has_content = !self.is_erased && self.sent.as_ref().is_some_and(|sent| !sent.is_archived);
        match item {
            File(Opening | Sealed) | Rows(Details | MailingRow | Copies) => has_content,
            File(Certificate) => has_content || self.orphan.is_some() && !self.is_erased,
            File(Evidence) => has_record || self.orphan.is_some(),
            File(Proof) | Rows(Events | Reports | SentRecord | History) => has_record,
            File(Header | Record) | Rows(Link | ReceivedLetter | ReceivedEntry) => false,
        }
    }

    fn link_holder_gets(&self, item: Item) -> bool {
        match item {
            // Once the mail is accepted, a token exists that decrypts it.
            File(Sealed) => self.verdict().is_none(),
            File(Evidence) | Rows(History) => self.verdict().is_some() && !self.is_accepted(),
            Rows(Link) => true,
            File(Opening | Certificate | Proof | Header | Record)
            | Rows(ReceivedLetter | ReceivedEntry)
            | Rows(Details | MailingRow | Copies | Events | Reports | SentRecord) => false,
        }
    }

    /// `has_passed_guard` is whether the reader has passed all that the mail requires besides mailbox access.
    fn recipient_gets(&self, item: Item, has_passed_guard: bool) -> bool {
        let has_letter = has_passed_guard && self.is_accepted() && self.page.is_some() && !self.is_erased;
        let protocol = self.received.as_ref().map(|entry| entry.protocol);
        let protocol = protocol.or_else(|| Some(self.sent.as_ref()?.protocol));
        // Under CMP1, the token in the evidence would decrypt the invitation's attachment without the second factor.
        let evidence_opens_letter = protocol != Some(Protocol::Cmp2)
            && self.verdict().is_none_or(|verdict| verdict == Verdict::Released);
        match item {
            File(Sealed | Certificate | Proof) | Rows(ReceivedLetter) => has_letter,
            File(Evidence) | Rows(History) => has_passed_guard || !evidence_opens_letter,
            Rows(Link) => self.page.is_some() && !self.is_erased,
            Rows(ReceivedEntry) => self.received.is_some(),
            File(Opening | Header | Record)
            | Rows(Details | MailingRow | Copies | Events | Reports | SentRecord) => false,
        }
    }
}
