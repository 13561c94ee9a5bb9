//! Members of the new epoch pass on what they have imported, so that a late one needs no quorum of the old members.

use std::sync::Arc;
use std::time::Duration;

use fairpost_api::limits;
use fairpost_api::v1::handover_client::HandoverClient;
use fairpost_api::v1::{GetClosingRequest, GetClosingResponse, ListExchangeIdsResponse};
use fairpost_proto::ids::ExchangeId;
use fairpost_witness::epoch::import::{CollectedClosings, ImportedMailState};
use futures::stream::{FuturesUnordered, StreamExt as _};
use tokio::time::sleep;

use super::import::{call_for_closing, call_with_timeout, is_transient, old_member_client};
use super::{Error, StateImporter, from_wire};
use crate::members::MemberChannel;
use crate::signing::store::MailIndex;
use crate::store::IdPage;

/// The old members normally answer within this time, and then nobody else is asked.
const OLD_MEMBERS_HEAD_START: Duration = Duration::from_millis(500);
/// The first byte of a cursor names the part of the list, and an exchange's ID follows.
const CURSOR_TAG_PENDING: u8 = 0;
pub(super) const CURSOR_TAG_DECIDED: u8 = 1;

pub(super) fn peer_client(peer: &MemberChannel) -> HandoverClient<MemberChannel> {
    HandoverClient::new(peer.clone()).max_decoding_message_size(limits::PEER)
}

impl StateImporter {
    /// Asks the other members of this epoch for the closing that they have imported, until more than `f` of them agree.
    pub(super) async fn ask_peers(
        self: &Arc<Self>,
        exchange: ExchangeId,
    ) -> Result<ImportedMailState, Error> {
        sleep(OLD_MEMBERS_HEAD_START).await;
        let request =
            GetClosingRequest { epoch: self.previous_view.epoch(), exchange: exchange.as_bytes().to_vec() };
        let mut closings = CollectedClosings { are_relayed: true, ..CollectedClosings::default() };
        let (mut responses, mut reply_charges) = (FuturesUnordered::new(), Vec::new());
        for (index, peer) in self.peer_channels.iter().enumerate() {
            let (mut peer, request) = (peer_client(peer), request.clone());
            responses
                .push(async move { (index, call_for_closing(peer.get_imported_closing(request)).await) });
        }
        let mut merged_closings =
            Err(Error::Invalid("too few members, old or new, have reported the state of a mail"));
        while merged_closings.is_err()
            && let Some((index, response)) = responses.next().await
        {
            let Ok((closing, charge)) = response else { continue };
            reply_charges.push(charge);
            closings.by_member.insert(index, closing);
            if closings.by_member.len() > self.trust.view().quorum().f() {
                // If this server was an old member, also fetch its own closing, the only record of how it has voted.
                if let Some(own_channel) =
                    self.own_old_index.and_then(|index| self.old_member_channels.get(index))
                    && closings.own.is_none()
                {
                    closings.own =
                        match call_with_timeout(old_member_client(own_channel).get_closing(request.clone()))
                            .await
                        {
                            Err(status) if is_transient(&status) => return Err(status.into()),
                            closing => closing.ok().map(from_wire),
                        };
                }
                merged_closings = self.evaluate_closings(exchange, closings.clone()).await;
            }
        }
        merged_closings
    }

    /// The closing that this member has imported for an exchange; `None` if it has none yet. Blocks on disk reads.
    pub(crate) fn imported_closing(
        &self,
        exchange: &ExchangeId,
    ) -> Result<Option<GetClosingResponse>, Error> {
        // Read the history last: a token is stored there before the import completes, so none can be missed in between.
        let inherited_state = self.inherited_state(exchange)?;
        let record = self.history.find(exchange)?.filter(|record| record.epoch < self.epoch());
        let is_unreadable = record.is_none() && inherited_state.is_some() && self.history.has(exchange)?;
        Ok(self
            .witness
            .engine(|engine| engine.imported_closing(exchange, record, inherited_state, is_unreadable))?
            .map(super::to_wire))
    }

    /// A page of the IDs of all earlier epochs' exchanges: first the pending ones that this member has inherited, then
    /// the decided ones in its history. `None` while the import is incomplete, or if the cursor is malformed. Blocks on
    /// disk reads.
    pub(crate) fn imported_ids(&self, cursor: &[u8]) -> Result<Option<ListExchangeIdsResponse>, Error> {
        let position = match cursor.split_first() {
            None => Some((CURSOR_TAG_PENDING, IdPage::FIRST)),
            Some((tag, first_id)) => ExchangeId::from_slice(first_id).map(|first_id| (*tag, first_id)),
        };
        let (Some((tag, first_id)), Some(complete_since), Some(history)) =
            (position, self.complete_since(), self.history.store())
        else {
            return Ok(None);
        };
        let (IdPage { ids, next: next_id }, start_of_next_part) = match tag {
            CURSOR_TAG_PENDING => (
                self.store.exchange_ids(MailIndex::Inherited, &first_id)?,
                Some((CURSOR_TAG_DECIDED, IdPage::FIRST)),
            ),
            _ => (history.exchange_ids(&first_id)?, None),
        };
        let next_position = next_id.map(|first_id| (tag, first_id)).or(start_of_next_part);
        Ok(Some(ListExchangeIdsResponse {
            exchanges: ids.iter().flat_map(ExchangeId::as_bytes).copied().collect(),
            cursor: next_position
                .map(|(tag, first_id)| [&[tag][..], first_id.as_bytes()].concat())
                .unwrap_or_default(),
            since_millis: complete_since.millis(),
        }))
    }
}
