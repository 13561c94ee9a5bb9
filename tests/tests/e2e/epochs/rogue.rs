//! Tests that members of the next epoch that cheat during key resharing are reported by name.

use std::sync::{Arc, Mutex};

use ed25519_dalek::SigningKey;
use fairpost_api::limits;
use fairpost_api::tls::{Credentials, Incoming, IncomingOptions, server_config};
use fairpost_api::v1::epochs_server::{Epochs, EpochsServer};
use fairpost_api::v1::{
    BeginEpochRequest, BeginEpochResponse, CancelChangeRequest, CancelChangeResponse, EndEpochRequest,
    EndEpochResponse, GetClosingRequest, GetClosingResponse, GetNextCardRequest, GetNextCardResponse,
    ListExchangeIdsRequest, ListExchangeIdsResponse, OpenOldShareRequest, OpenOldShareResponse,
    PrepareEpochRequest, PrepareEpochResponse, ReshareRequest, ReshareResponse,
};
use fairpost_node::config::Config;
use fairpost_node::keys::read_private;
use fairpost_ops::operator;
use fairpost_proto::cert_chain::key_id;
use fairpost_proto::cose::{Payload, Signed};
use fairpost_proto::ids::KeyId;
use fairpost_proto::key_ceremony::{
    Action, KeyShareDealing, KeyShareProof, MemberSecrets, Message, ResharingTranscript,
};
use fairpost_proto::os_rng;
use fairpost_proto::threshold_signing::{self, Polynomial};
use fairpost_proto::trust::Trust;
use fairpost_tests::{Cluster, Settings};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tonic::transport::Server;
use tonic::{Request, Response, Status};

/// The quorum of four servers.
const QUORUM: usize = 3;

/// A Byzantine server of the next epoch.
struct Rogue {
    trust: Trust,
    key: SigningKey,
    /// If set, it deals a secret other than its key share. Otherwise it gives a false proof of its new share.
    deals_wrong_secret: bool,
    secrets: Mutex<Option<MemberSecrets>>,
}

impl Rogue {
    fn messages(&self, transcript: &[u8]) -> Vec<Vec<u8>> {
        let resharing = ResharingTranscript::parse(transcript).unwrap().replay(&self.trust).unwrap();
        let mut secrets = self.secrets.lock().unwrap();
        let mut messages = Vec::new();
        for action in resharing.next(&self.key, None, secrets.as_ref(), &mut os_rng()).unwrap_or_default() {
            match action {
                Action::Keep(new) => *secrets = Some(new),
                Action::Erase => *secrets = None,
                Action::Send(message) => messages.push(match Message::parse(&message).unwrap() {
                    Message::Dealing(dealing) if self.deals_wrong_secret => {
                        let commitment = Polynomial::random(QUORUM, &mut os_rng()).unwrap().commitment();
                        self.sign(KeyShareDealing {
                            commitment: commitment.unwrap(),
                            ..dealing.payload().clone()
                        })
                    }
                    Message::Proof(proof) if !self.deals_wrong_secret => {
                        let (_, shares) = threshold_signing::deal(QUORUM, 4, &mut os_rng()).unwrap();
                        let share = shares[0].sign(&self.trust.view().message());
                        self.sign(KeyShareProof { share, ..proof.payload().clone() })
                    }
                    _ => message,
                }),
            }
        }
        messages
    }

    fn sign<P: Payload<Signer = KeyId>>(&self, payload: P) -> Vec<u8> {
        Signed::sign(payload, key_id(&self.key.verifying_key()), &self.key).bytes().to_vec()
    }

    /// Serves in the place of this server, which must not run.
    async fn serve(old: &Cluster, next: &Cluster, server: usize, deals_wrong_secret: bool) -> JoinHandle<()> {
        let config = Config::load(&next.nodes[server].config).unwrap();
        let rogue = Self {
            trust: old.trust.clone(),
            key: operator::read_key(&config.identity).unwrap(),
            deals_wrong_secret,
            secrets: Mutex::default(),
        };
        let credentials = Credentials::from_pem(&read_private(&config.tls).unwrap()).unwrap();
        let tls = Arc::new(server_config(&credentials).unwrap().into());
        let listener = TcpListener::bind(config.listen).await.unwrap();
        let incoming = Incoming::new(listener, tls, IncomingOptions::default());
        let service = EpochsServer::new(rogue).max_decoding_message_size(limits::CONSENSUS);
        tokio::spawn(async move {
            Server::builder().add_service(service).serve_with_incoming(incoming).await.unwrap();
        })
    }
}

type Answer<T> = Result<Response<T>, Status>;

fn unimplemented_error<T>() -> Answer<T> {
    Err(Status::unimplemented("the rogue only takes part in the resharing"))
}

#[tonic::async_trait]
impl Epochs for Rogue {
    async fn reshare(&self, request: Request<ReshareRequest>) -> Answer<ReshareResponse> {
        let messages = self.messages(&request.into_inner().transcript);
        Ok(Response::new(ReshareResponse { messages, lost: String::new() }))
    }

    async fn get_next_card(&self, _: Request<GetNextCardRequest>) -> Answer<GetNextCardResponse> {
        unimplemented_error()
    }

    async fn prepare_epoch(&self, _: Request<PrepareEpochRequest>) -> Answer<PrepareEpochResponse> {
        unimplemented_error()
    }

    async fn cancel_change(&self, _: Request<CancelChangeRequest>) -> Answer<CancelChangeResponse> {
        unimplemented_error()
    }

    async fn open_old_share(&self, _: Request<OpenOldShareRequest>) -> Answer<OpenOldShareResponse> {
        unimplemented_error()
    }

    async fn end_epoch(&self, _: Request<EndEpochRequest>) -> Answer<EndEpochResponse> {
        unimplemented_error()
    }

    async fn get_closing(&self, _: Request<GetClosingRequest>) -> Answer<GetClosingResponse> {
        unimplemented_error()
    }

    async fn list_exchange_ids(&self, _: Request<ListExchangeIdsRequest>) -> Answer<ListExchangeIdsResponse> {
        unimplemented_error()
    }

    async fn begin_epoch(&self, _: Request<BeginEpochRequest>) -> Answer<BeginEpochResponse> {
        unimplemented_error()
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn lying_dealers_and_newcomers_are_named() {
    let cases: [(&[&str], bool, &str); 2] = [
        (&["n1", "n2", "n3", "n4"], true, "n4 dealt something else than its share of the key"),
        (&["n1", "n2", "n3", "n4", "n5", "n6"], false, "n6 gave a proof of its new share that is none"),
    ];
    for (names, deals_wrong_secret, expected) in cases {
        let cluster = Cluster::start(Settings { skew_millis: 1000, ..Settings::default() }).await.unwrap();
        let mut next = cluster.prepare_successor(names).await.unwrap();
        let last = names.len() - 1;
        next.launch_each(0..last).unwrap();
        let rogue = Rogue::serve(&cluster, &next, last, deals_wrong_secret).await;
        let applied = cluster.apply_change(&mut next).await.unwrap();
        assert_eq!(applied.code, Some(0), "{applied:?}\n{}", next.log(0));
        let expected = format!("{expected}: replace it in the next reconfiguration");
        assert!(applied.err.contains(&expected), "{}", applied.err);
        rogue.abort();
    }
}
