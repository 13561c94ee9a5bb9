//! The servers of the epochs beside this one: they answer for their exchanges.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use fairpost_api::limits;
use fairpost_api::tls::Credentials;
use fairpost_api::v1::exchange_client::ExchangeClient;
use fairpost_api::v1::{Outcome, PartyRequest};
use fairpost_proto::ids::Timestamp;
use fairpost_proto::view::View;
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status, Streaming};
use tracing::debug;

use crate::ledger::{Owner, Tenure};
use crate::members;
use crate::members::calls::connect;
use crate::members::error;

/// Says which epoch's server has passed a request on. A request never turns round: while an exchange is handed over, each side takes it for the other's.
const FROM_EPOCH: &str = "fairpost-from-epoch";
/// Says of a failure that all servers of a further epoch were asked. Else each epoch on the way would multiply the requests.
const ALL_ASKED: &str = "fairpost-all-asked";
/// Says for which epoch's server a request is passed on: that of a later one may have the address by now.
const FOR_EPOCH: &str = "fairpost-for-epoch";

/// All servers of an epoch.
pub struct Servers {
    epoch: u32,
    clients: Vec<ExchangeClient<Channel>>,
    /// For watches alone: each keeps a stream for minutes, and a connection has only so many.
    watches: Vec<ExchangeClient<Channel>>,
    /// Who is asked first.
    first: AtomicUsize,
}

impl Servers {
    /// Those of this view.
    ///
    /// # Errors
    ///
    /// If an address is none.
    pub fn new(view: &View, credentials: &Credentials) -> Result<Self, members::Error> {
        let client = |member| {
            let client = ExchangeClient::new(connect(member, credentials)?);
            Ok(client.max_decoding_message_size(limits::PARTY_REQUEST))
        };
        let clients = || view.members().iter().map(client).collect::<Result<_, members::Error>>();
        Ok(Self {
            epoch: view.epoch(),
            clients: clients()?,
            watches: clients()?,
            first: AtomicUsize::default(),
        })
    }

    /// Has one of them answer a request of a server of this epoch, the next one if one can't.
    ///
    /// # Errors
    ///
    /// What the last one said.
    async fn ask<T, F>(
        &self,
        clients: &[ExchangeClient<Channel>],
        request: PartyRequest,
        from: u32,
        limit: Duration,
        call: impl Fn(ExchangeClient<Channel>, Request<PartyRequest>) -> F,
    ) -> Result<Response<T>, Status>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let (all, first) = (clients.len(), self.first.fetch_add(1, Ordering::Relaxed));
        let mut last = error::unavailable("the epoch that decides this exchange has no servers");
        for client in clients.iter().cycle().skip(first % all.max(1)).take(all) {
            let mut asked = Request::new(request.clone());
            asked.metadata_mut().insert(FROM_EPOCH, from.into());
            asked.metadata_mut().insert(FOR_EPOCH, self.epoch.into());
            asked.set_timeout(limit);
            match call(client.clone(), asked).await {
                Err(status) if status.metadata().contains_key(ALL_ASKED) => return Err(status),
                Err(status) if matches!(status.code(), Code::Unavailable | Code::ResourceExhausted) => {
                    debug!(%status, "a server of another epoch does not answer for its exchange");
                    last = status;
                }
                answer => return answer,
            }
        }
        last.metadata_mut().insert(ALL_ASKED, self.epoch.into());
        Err(last)
    }
}

/// The way of one request to the servers of another epoch.
pub struct Way {
    servers: Arc<Servers>,
    /// This server's epoch.
    from: u32,
    /// Whether all that they have decided is known here.
    is_over: bool,
}

impl Way {
    /// Has one of them answer.
    ///
    /// # Errors
    ///
    /// What the last one said.
    pub async fn ask<T, F>(
        &self,
        request: PartyRequest,
        limit: Duration,
        call: impl Fn(ExchangeClient<Channel>, Request<PartyRequest>) -> F,
    ) -> Result<Response<T>, Status>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let asked = self.servers.ask(&self.servers.clients, request, self.from, limit, call).await;
        asked.map_err(|status| self.explain(status))
    }

    /// What to say where none of them answers.
    fn explain(&self, status: Status) -> Status {
        if self.is_over && status.code() == Code::Unavailable { over() } else { status }
    }

    /// Has one of them tell of the exchange.
    ///
    /// # Errors
    ///
    /// What the last one said.
    pub async fn watch(
        &self,
        request: PartyRequest,
        limit: Duration,
    ) -> Result<Response<Streaming<Outcome>>, Status> {
        let call = |mut client: ExchangeClient<Channel>, request| async move { client.watch(request).await };
        let asked = self.servers.ask(&self.servers.watches, request, self.from, limit, call).await;
        asked.map_err(|status| self.explain(status))
    }
}

/// Who answers for exchanges of other epochs. Clones are the same.
#[derive(Clone)]
pub struct Elsewhere(Arc<Neighbours>);

#[derive(Default)]
struct Neighbours {
    /// This server's own.
    epoch: u32,
    before: ArcSwapOption<Servers>,
    next: ArcSwapOption<Servers>,
    is_over: AtomicBool,
    before_until: OnceLock<Timestamp>,
}

/// Nobody decides the exchange any more.
fn over() -> Status {
    let message =
        "the servers that were to decide this exchange are gone, and it has no verdict: seal the mail anew";
    error::precondition("epoch_over", message.into(), &[])
}

impl Elsewhere {
    /// For a server of this epoch.
    pub fn new(epoch: u32) -> Self {
        Self(Arc::new(Neighbours { epoch, ..Neighbours::default() }))
    }

    pub fn before(&self, servers: Servers) {
        self.0.before.store(Some(Arc::new(servers)));
    }

    /// The servers before are lost, or all that they have decided is known here.
    pub fn before_is_over(&self) {
        self.0.is_over.store(true, Ordering::Relaxed);
    }

    pub fn is_before_over(&self) -> bool {
        self.0.is_over.load(Ordering::Relaxed)
    }

    /// The servers before are still needed, and their last deadline is then.
    pub fn before_lasts(&self, until: Timestamp) {
        let _ = self.0.before_until.set(until);
    }

    /// The last deadline of the epoch before, as long as this server relies on that epoch's servers.
    pub fn before_until(&self) -> Option<Timestamp> {
        self.0.before_until.get().copied()
    }

    pub fn next(&self, servers: Servers) {
        self.0.next.store(Some(Arc::new(servers)));
    }

    /// Who is to be asked about this request's exchange; none: this server.
    ///
    /// # Errors
    ///
    /// If its epoch is not known here, or that is where it comes from.
    pub fn of(&self, tenure: &Tenure, request: &Request<PartyRequest>) -> Result<Option<Way>, Status> {
        // Else a request would go round among the servers that have taken over their predecessors' addresses.
        if number::<u32>(request, FOR_EPOCH).is_some_and(|meant| meant != self.0.epoch) {
            return Err(error::unavailable("the server of the epoch that decides this exchange has retired"));
        }
        let owner = tenure.owner_of(&request.get_ref().nro);
        let is_over = owner == Owner::Before && self.is_before_over();
        let servers = match owner {
            Owner::This => return Ok(None),
            Owner::Before => self.0.before.load_full(),
            Owner::Next => self.0.next.load_full(),
        };
        let from = self.0.epoch;
        if number::<u32>(request, FROM_EPOCH)
            .is_some_and(|sender| (sender < from) == (owner == Owner::Before))
        {
            return Err(error::unavailable("this exchange is being handed to the next epoch: ask again"));
        }
        match servers {
            Some(servers) => Ok(Some(Way { servers, from, is_over })),
            None if is_over => Err(over()),
            None => Err(error::unavailable("the epoch that decides this exchange has not begun here yet")),
        }
    }
}

fn number<N: std::str::FromStr>(request: &Request<PartyRequest>, header: &str) -> Option<N> {
    request.metadata().get(header)?.to_str().ok()?.parse().ok()
}
