//! Members of the new epoch pass on what they have imported, so that a late one needs no quorum of the old members.

use std::sync::Arc;
use std::time::Duration;

use fairpost_api::limits;
use fairpost_api::v1::handover_client::HandoverClient;
use fairpost_api::v1::{GetClosingRequest, GetClosingResponse, ListExchangeIdsResponse};
use fairpost_proto::ids::ExchangeId;
use fairpost_witness::epoch::import::{Answers, Finding};
use futures::stream::{FuturesUnordered, StreamExt as _};
use tokio::time::sleep;
use tonic::transport::Channel;

use super::import::{answered, client, is_transient};
use super::{Error, StateImporter, from_wire};
use crate::signing::store::MailIndex;
use crate::store::IdPage;

/// The old members normally answer within this time, and then nobody else is asked.
const HEAD_START: Duration = Duration::from_millis(500);
/// The first byte of a cursor names the part of the list, and an exchange's ID follows.
const PENDING: u8 = 0;
pub(super) const DECIDED: u8 = 1;

pub(super) fn peer_client(peer: &Channel) -> HandoverClient<Channel> {
    HandoverClient::new(peer.clone()).max_decoding_message_size(limits::CONSENSUS)
}

impl StateImporter {
    /// Asks the other members of this epoch, until more than `f` of them agree.
    pub(super) async fn ask_peers(self: &Arc<Self>, exchange: ExchangeId) -> Result<Finding, Error> {
        sleep(HEAD_START).await;
        let request =
            GetClosingRequest { epoch: self.before.epoch(), exchange: exchange.as_bytes().to_vec() };
        let mut answers = Answers { are_relayed: true, ..Answers::default() };
        let mut asked = FuturesUnordered::new();
        for (place, peer) in self.peers.iter().enumerate() {
            let (mut peer, request) = (peer_client(peer), request.clone());
            asked.push(async move { (place, answered(peer.get_imported_closing(request)).await) });
        }
        let mut found = Err(Error::Invalid("too few members, old or new, have reported the state of a mail"));
        while found.is_err()
            && let Some((place, answer)) = asked.next().await
        {
            let Ok(answer) = answer.map(from_wire) else { continue };
            answers.all.insert(place, answer);
            if answers.all.len() > self.trust.view().quorum().f() {
                if let Some(own) = self.own.and_then(|own| self.members.get(own))
                    && answers.own.is_none()
                {
                    answers.own = match answered(client(own).get_closing(request.clone())).await {
                        Err(status) if is_transient(&status) => return Err(status.into()),
                        closing => closing.ok().map(from_wire),
                    };
                }
                found = self.conclude(exchange, answers.clone()).await;
            }
        }
        found
    }

    /// What this member has imported of an exchange; `None` if it has not done so yet. It blocks.
    pub fn imported_closing(&self, exchange: &ExchangeId) -> Result<Option<GetClosingResponse>, Error> {
        // The history is read last: a token gets there before the completion.
        let known = self.known(exchange)?;
        let record = self.history.find(exchange)?.filter(|record| record.epoch < self.epoch());
        let is_unreadable = record.is_none() && known.is_some() && self.history.has(exchange)?;
        Ok(self
            .witness
            .engine(|engine| engine.imported_closing(exchange, record, known, is_unreadable))?
            .map(super::to_wire))
    }

    /// A page of all exchanges of earlier epochs; `None` while the import is incomplete, or if the cursor is malformed.
    /// It blocks.
    pub fn imported_ids(&self, cursor: &[u8]) -> Result<Option<ListExchangeIdsResponse>, Error> {
        let position = match cursor.split_first() {
            None => Some((PENDING, IdPage::FIRST)),
            Some((part, from)) => ExchangeId::from_slice(from).map(|from| (*part, from)),
        };
        let (Some((part, from)), Some(since), Some(history)) =
            (position, self.complete_since(), self.history.store())
        else {
            return Ok(None);
        };
        let (IdPage { ids, next }, then) = match part {
            PENDING => {
                (self.store.exchange_ids(MailIndex::Inherited, &from)?, Some((DECIDED, IdPage::FIRST)))
            }
            _ => (history.exchange_ids(&from)?, None),
        };
        let next = next.map(|from| (part, from)).or(then);
        Ok(Some(ListExchangeIdsResponse {
            exchanges: ids.iter().flat_map(ExchangeId::as_bytes).copied().collect(),
            cursor: next.map(|(part, from)| [&[part][..], from.as_bytes()].concat()).unwrap_or_default(),
            since_millis: since.millis(),
        }))
    }
}
