//! The service for operators who lead a cluster to its next epoch: for servers of this one, and for those that join.

use std::sync::Arc;

use ed25519_dalek::SigningKey;
use fairpost_api::v1::epochs_server::Epochs;
use fairpost_api::v1::{
    BeginEpochRequest, BeginEpochResponse, CancelChangeRequest, CancelChangeResponse, EndEpochRequest,
    EndEpochResponse, GetClaimsRequest, GetClaimsResponse, GetNextCardRequest, GetNextCardResponse,
    OpenOldShareRequest, OpenOldShareResponse, PrepareEpochRequest, PrepareEpochResponse, ReshareRequest,
    ReshareResponse,
};
use fairpost_proto::ceremony::NewShares;
use fairpost_proto::change::ApprovedChange;
use fairpost_proto::ids::Digest;
use fairpost_proto::trust::Trust;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tonic::{Request, Response, Status};
use zeroize::Zeroizing;

use super::auth::Gate;
use super::error::{self, Answer};
use crate::config::Config;
use crate::epochs::joining::{self, Joining};
use crate::epochs::known::Begun;
use crate::epochs::member::Member;
use crate::epochs::{ending, take_over};
use crate::host::clock;
use crate::keys::Passphrase;

const NOT_YET: &str = "this server's epoch has not begun yet";

/// Which part this server has.
#[expect(clippy::large_enum_variant, reason = "there is one")]
pub enum Part {
    Member(Arc<Member>),
    /// It waits for the change by which it joins; and hears when that is there.
    Waiting(Waiting, watch::Sender<bool>),
    /// It waits for the next epoch; and hears when that has begun.
    Joining(Joining, watch::Sender<bool>),
}

/// A server that is to join by a change which it does not know yet.
#[derive(Clone)]
pub struct Waiting {
    pub config: Config,
    pub identity: Arc<SigningKey>,
    pub trust: Trust,
}

pub struct EpochService {
    pub gate: Gate,
    pub part: Part,
}

fn malformed(field: &'static str, problem: &impl std::fmt::Display) -> Status {
    error::bad_field(field, "malformed", problem.to_string())
}

fn not_now(problem: &impl std::fmt::Display) -> Status {
    error::precondition("other_epoch", problem.to_string(), &[])
}

/// Reads what a request has, and does what takes a thread its time.
async fn off<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    spawn_blocking(work).await.map_err(|_| error::unavailable("the node stops"))?
}

#[tonic::async_trait]
impl Epochs for EpochService {
    async fn get_next_card(&self, request: Request<GetNextCardRequest>) -> Answer<GetNextCardResponse> {
        self.gate.operator_alone(&request)?;
        let Part::Member(member) = &self.part else { return Err(not_now(&NOT_YET)) };
        let beside = member.beside.clone();
        let card = off(move || beside.card().map_err(|error| not_now(&error))).await?;
        Ok(Response::new(GetNextCardResponse { card }))
    }

    async fn prepare_epoch(&self, request: Request<PrepareEpochRequest>) -> Answer<PrepareEpochResponse> {
        self.gate.operator_alone(&request)?;
        let change = request.into_inner().change;
        let change = ApprovedChange::parse(&change).map_err(|error| malformed("change", &error))?;
        let runs = match &self.part {
            Part::Member(member) => {
                let beside = member.beside.clone();
                off(move || beside.prepare(&change).map_err(|error| not_now(&error))).await?
            }
            Part::Waiting(Waiting { config, identity, trust }, done) => {
                joining::take_change(config, identity, trust, &change).map_err(|error| not_now(&error))?;
                done.send_replace(true);
                true
            }
            Part::Joining(joining, _) if joining.is_of(&change) => true,
            Part::Joining(joining, done) => {
                let takes = joining.take_other(&change).map_err(|error| not_now(&error))?;
                done.send_if_modified(|done| takes && !std::mem::replace(done, true));
                takes
            }
        };
        Ok(Response::new(PrepareEpochResponse { runs }))
    }

    async fn cancel_change(&self, request: Request<CancelChangeRequest>) -> Answer<CancelChangeResponse> {
        self.gate.operator_alone(&request)?;
        let Part::Member(member) = &self.part else { return Err(not_now(&NOT_YET)) };
        let change = Digest::from_slice(&request.into_inner().change);
        let change = change.ok_or_else(|| malformed("change", &"a digest has 32 bytes"))?;
        let member = Arc::clone(member);
        let signed = off(move || {
            let signed = member.ending.cancel(change).map_err(|error| not_now(&error))?;
            if !signed {
                member.beside.cancel(change).map_err(|error| not_now(&error))?;
            }
            Ok(signed)
        });
        Ok(Response::new(CancelChangeResponse { signed: signed.await? }))
    }

    async fn open_old_share(&self, request: Request<OpenOldShareRequest>) -> Answer<OpenOldShareResponse> {
        self.gate.operator(&request)?;
        let Part::Joining(joining, _) = &self.part else {
            return Err(not_now(&"this server does not wait for the share of an earlier epoch"));
        };
        let passphrase = Zeroizing::new(request.into_inner().passphrase);
        let passphrase = Passphrase::new(&passphrase).map_err(|error| malformed("passphrase", &error))?;
        let joining = joining.clone();
        off(move || joining.open(passphrase).map_err(|error| not_now(&error))).await?;
        Ok(Response::new(OpenOldShareResponse {}))
    }

    async fn reshare(&self, request: Request<ReshareRequest>) -> Answer<ReshareResponse> {
        self.gate.operator(&request)?;
        let joining = match &self.part {
            Part::Joining(joining, _) => joining,
            Part::Waiting(..) => return Err(not_now(&"this server does not know the change yet")),
            Part::Member(_) => {
                return Err(not_now(&"this server is a member of its epoch, and waits for no new share"));
            }
        };
        let (joining, transcript) = (joining.clone(), request.into_inner().transcript);
        let said = off(move || joining.reshare(&transcript).map_err(|error| malformed("transcript", &error)));
        let said = said.await?;
        Ok(Response::new(ReshareResponse { messages: said.messages, lost: said.lost.unwrap_or_default() }))
    }

    async fn end_epoch(&self, request: Request<EndEpochRequest>) -> Answer<EndEpochResponse> {
        self.gate.operator(&request)?;
        let member = match &self.part {
            Part::Member(member) => member,
            Part::Joining(joining, _) => return after_loss(joining.clone(), request.into_inner()).await,
            Part::Waiting(..) => return Err(not_now(&NOT_YET)),
        };
        let request = request.into_inner();
        let ends = Arc::clone(member);
        let given = off(move || {
            ends.ending.end(&request, clock::now()).map_err(|error| match error {
                ending::Error::Malformed { field, problem } => malformed(field, &problem),
                ending::Error::Witness(error) => error::unavailable(error.to_string()),
                error => not_now(&error),
            })
        });
        let given = given.await?;
        if given.is_new {
            // Whoever has led the change so far may be gone, and half an epoch's end would leave this server alone with its word.
            tokio::spawn(Arc::clone(member).finish());
        }
        Ok(Response::new(given.into()))
    }

    async fn begin_epoch(&self, request: Request<BeginEpochRequest>) -> Answer<BeginEpochResponse> {
        self.gate.operator(&request)?;
        let BeginEpochRequest { trust, starts } = request.into_inner();
        let begun = off(move || {
            let trust = Trust::parse(&trust).map_err(|error| malformed("trust", &error))?;
            Begun::new(trust, starts).map_err(|error| malformed("starts", &error))
        });
        let begun = begun.await?;
        match &self.part {
            Part::Joining(joining, done) => {
                let joining = joining.clone();
                off(move || joining.begin(&begun).map_err(|error| not_now(&error))).await?;
                done.send_replace(true);
            }
            Part::Member(member) => {
                Arc::clone(member).take_next(begun).await.map_err(error::internal)?;
            }
            Part::Waiting(..) => return Err(not_now(&NOT_YET)),
        }
        Ok(Response::new(BeginEpochResponse {}))
    }

    async fn get_claims(&self, request: Request<GetClaimsRequest>) -> Answer<GetClaimsResponse> {
        let Part::Member(member) = &self.part else {
            self.gate.member(&request)?;
            return Err(not_now(&NOT_YET));
        };
        let GetClaimsRequest { epoch, offset } = *request.get_ref();
        let newest = Arc::clone(&member.newest.borrow());
        let next = epoch.checked_add(1).and_then(|next| newest.view_of(next));
        Gate::new(next.unwrap_or(newest.view())).member(&request)?;
        let claims = member
            .claims(epoch)
            .ok_or_else(|| not_now(&"this server has no claims of that epoch to give"))?;
        let size = claims.size();
        let piece = off(move || claims.piece(offset, take_over::PIECE).map_err(error::internal)).await?;
        Ok(Response::new(GetClaimsResponse { size, piece }))
    }
}

/// What a server of the next epoch signs if those before it are lost.
async fn after_loss(joining: Joining, request: EndEpochRequest) -> Answer<EndEpochResponse> {
    let signed = off(move || {
        let shares =
            NewShares::parse(&request.new_shares).map_err(|error| malformed("new_shares", &error))?;
        joining.sign_after_loss(&shares).map_err(|error| not_now(&error))
    });
    let (view, share) = signed.await?;
    let (view, share) = (view.bytes().to_vec(), share.to_bytes().to_vec());
    Ok(Response::new(EndEpochResponse { view, share, ..EndEpochResponse::default() }))
}
