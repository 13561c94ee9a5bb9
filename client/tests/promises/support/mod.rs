//! An in-process mock cluster with keys from a trusted dealer. It implements the nodes' client API without Raft or
//! storage.
#![allow(dead_code, unreachable_pub, reason = "each test binary uses its own part of this")]
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    reason = "a test's helpers fail as tests do: by a panic that names the line"
)]

mod behaviour;
mod node;

use std::collections::HashMap;
use std::net::TcpListener;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use arc_swap::ArcSwap;
use ed25519_dalek::SigningKey;
use fairpost::identity::Identity;
use fairpost::public_key_file::Card;
use fairpost::seal::{self, Sealed};
use fairpost::sealed_mail::SealedMail;
use fairpost_api::tls::{Credentials, Incoming, IncomingOptions, server_config};
use fairpost_api::v1::VerdictToken;
use fairpost_api::v1::cluster_server::ClusterServer;
use fairpost_api::v1::exchange_server::ExchangeServer;
use fairpost_api::v1::tokens_server::TokensServer;
use fairpost_proto::cert_chain::{self, Anchor};
use fairpost_proto::cluster_config::{ClusterConfig, Member, Parameters, View};
use fairpost_proto::cose::Signed;
use fairpost_proto::delivery_terms::Address;
use fairpost_proto::evidence::{MailReference, Nro, Nrr, Refusal, Withdrawal};
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{Digest, ExchangeId, Protocol, Span, Timestamp, Verdict};
use fairpost_proto::merkle;
use fairpost_proto::proof::{Claim, Proof};
use fairpost_proto::request::Method;
use fairpost_proto::threshold_signing::{self, KeyShare, Message, Token};
use fairpost_proto::trust::Trust;
use fairpost_proto::vote::{QuorumCertificate, Vote};
use futures::stream::StreamExt as _;
use rand::rngs::OsRng;
use tokio::sync::watch;
use tokio::task::JoinSet;

pub use self::behaviour::{BUSY, Behaviour, FAR, LATE, LURE};
use self::node::Node;

pub const MAIL: &[u8] =
    b"Subject: =?utf-8?q?Gr=C3=BC=C3=9Fe?=\r\nX-Raw: gr\xfc\xdfe\r\n\r\n\xf0\x9f\x93\xa8 body\r\n\0\xff";

struct Decided {
    leaf: Leaf,
    nro: Vec<u8>,
    evidence: Option<Vec<u8>>,
}

/// A four-node cluster that tolerates one Byzantine node, with a CA, a sender and a recipient.
pub struct World {
    pub folder: tempfile::TempDir,
    pub trust: Trust,
    pub sender: Identity,
    pub recipient: Identity,
    /// The epoch before, if there is one.
    before: Option<Arc<World>>,
    /// The trust of the next epoch, once there is one.
    next: Mutex<Option<Trust>>,
    shares: Arc<Vec<KeyShare>>,
    keys: Vec<SigningKey>,
    listeners: Mutex<Vec<Option<TcpListener>>>,
    ledger: Mutex<HashMap<ExchangeId, Decided>>,
    /// Who was asked what, in order, and of which mail: its NRO's digest.
    asked: Mutex<Vec<(Digest, usize, Method)>>,
    /// Who was asked for its share, in order, and of which mail.
    asked_shares: Mutex<Vec<(Digest, usize)>>,
    /// Who was handed which tokens, in order.
    handed: Mutex<Vec<(usize, VerdictToken)>>,
    /// The number of connections that each node has accepted.
    pub connections: Mutex<[usize; 4]>,
    /// The indices of the nodes that received a watch request, in order.
    pub watched: Mutex<Vec<usize>>,
    /// Told when something was decided.
    changed: watch::Sender<()>,
}

impl World {
    pub fn new() -> Arc<Self> {
        Self::at("127.0.0.1")
    }

    /// Creates a cluster whose view lists all nodes at `host`.
    pub fn at(host: &str) -> Arc<Self> {
        Self::make(host, None, Vec::new())
    }

    /// Creates a cluster that also trusts these CAs.
    pub fn trusting(anchors: Vec<Anchor>) -> Arc<Self> {
        Self::make("127.0.0.1", None, anchors)
    }

    /// Creates the next epoch, with other servers, another CA and other parties. This epoch's nodes then serve the new
    /// trust file, and otherwise behave as before.
    pub fn successor(self: &Arc<Self>) -> Arc<Self> {
        let next = Self::make("127.0.0.1", Some(Arc::clone(self)), Vec::new());
        self.tell(&next.trust);
        next
    }

    /// Makes the nodes serve `trust` as their trust file.
    pub fn tell(&self, trust: &Trust) {
        *self.next.lock().unwrap() = Some(trust.clone());
    }

    fn make(host: &str, before: Option<Arc<Self>>, more: Vec<Anchor>) -> Arc<Self> {
        let folder = tempfile::tempdir().unwrap();
        let now = fairpost::now();
        let ca = folder.path().join("ca");
        let anchor = Anchor::parse(fairpost::ca::init(&ca, "Test CA", now).unwrap()).unwrap();
        let person = |address| {
            let mut identity = Identity::generate(Address::parse(address).unwrap());
            let key = identity.verifying_key();
            let certificate = fairpost::ca::issue_for_key(&ca, identity.address(), &key, 30, now).unwrap();
            identity.install(&certificate, now).unwrap();
            identity
        };
        let keys: Vec<SigningKey> = (0..4).map(|_| SigningKey::generate(&mut OsRng)).collect();
        let listeners: Vec<_> = (0..4).map(|_| TcpListener::bind("127.0.0.1:0").unwrap()).collect();
        let members = keys.iter().zip(&listeners).enumerate().map(|(index, (key, listener))| Member {
            name: format!("n{}", index + 1),
            address: format!("{host}:{}", listener.local_addr().unwrap().port()),
            identity: key.verifying_key(),
        });
        let (commitment, shares) = match &before {
            Some(before) => {
                (before.trust.view().constitution().commitment.clone(), Arc::clone(&before.shares))
            }
            None => threshold_signing::deal(3, 4, &mut OsRng)
                .map(|(commitment, shares)| (commitment, Arc::new(shares)))
                .unwrap(),
        };
        let body = ClusterConfig {
            members: members.collect(),
            faults: 1,
            commitment,
            operators: vec![],
            agreeing: 0,
            anchors: [vec![anchor], more].concat(),
            auditors: vec![],
            parameters: Parameters {
                grace: Span::from_millis(0),
                shortest_lifetime: Span::from_seconds(1),
                ..Parameters::default()
            },
        };
        let view = match &before {
            Some(before) => before.trust.view().successor(body, 0, Digest::of(b"")).unwrap(),
            None => View::genesis("test", body).unwrap(),
        };
        let token = combine(&shares, &view.message());
        let trust = match before.as_ref().map(|before| before.trust.clone()) {
            Some(mut trust) => trust.extend(view, token).map(|()| trust).unwrap(),
            None => Trust::new(view, token).unwrap(),
        };
        Arc::new(Self {
            trust,
            before,
            next: Mutex::default(),
            sender: person("sender@example.org"),
            recipient: person("recipient@example.org"),
            folder,
            shares,
            keys,
            listeners: Mutex::new(listeners.into_iter().map(Some).collect()),
            ledger: Mutex::default(),
            asked: Mutex::default(),
            asked_shares: Mutex::default(),
            handed: Mutex::default(),
            connections: Mutex::default(),
            watched: Mutex::default(),
            changed: watch::channel(()).0,
        })
    }

    pub fn card(&self) -> Card {
        Card::parse(&self.recipient.card(fairpost::now()).unwrap()).unwrap()
    }

    pub fn seal(&self, protocol: Protocol) -> (Sealed, Vec<u8>) {
        self.seal_with(seal::Options { protocol, ..seal::Options::default() })
    }

    pub fn seal_with(&self, options: seal::Options) -> (Sealed, Vec<u8>) {
        let mut out = Vec::new();
        let mail = std::io::Cursor::new(MAIL);
        let sealed = seal::seal(&self.sender, &self.card(), &self.trust, options, mail, &mut out).unwrap();
        (sealed, out)
    }

    pub fn sealed_mail(&self, protocol: Protocol) -> SealedMail {
        SealedMail::read(self.seal(protocol).1.as_slice()).unwrap()
    }

    /// Returns a sealed mail whose body decrypts to content other than its terms commit to.
    pub fn garbage(&self, protocol: Protocol) -> Vec<u8> {
        self.garbage_for(protocol, [&self.recipient, &self.sender])
    }

    /// Like [`World::garbage`], with CMP2's two copies of the lock encrypted to the identities in `copies`.
    pub fn garbage_for(&self, protocol: Protocol, copies: [&Identity; 2]) -> Vec<u8> {
        use fairpost_proto::mail_sealing::{self, DecryptionPolicy, Salt, SealParameters};
        let (made, _) = self.seal(protocol);
        let [recipient, sender] = copies.map(|identity| identity.sealing_key().public());
        let access = match protocol {
            Protocol::Cmp1 => DecryptionPolicy::Cmp1,
            Protocol::Cmp2 => DecryptionPolicy::Cmp2 { recipient, sender },
        };
        let (cluster, key, exchange) = (self.trust.cluster(), self.trust.public_key(), made.exchange);
        let mut body = Vec::new();
        let salt = Salt::generate(&mut OsRng);
        let sealing = SealParameters { cluster, key, exchange, access };
        let digest = mail_sealing::seal(&sealing, &salt, &b"something else"[..], &mut body).unwrap().digest;
        let nro = self.sender.sign(Nro { terms: made.terms, sealed: digest }).unwrap();
        let mut container = Vec::new();
        mail_sealing::write_header(&fairpost_proto::sealed_mail_header::write_header(&nro), &mut container)
            .unwrap();
        container.extend(body);
        container
    }

    pub fn token(&self, verdict: Verdict, exchange: ExchangeId) -> Token {
        combine(&self.shares, &Message::Verdict { cluster: self.trust.cluster(), verdict, exchange })
    }

    /// Returns a quorum certificate for `leaf` with the votes of the first three members.
    pub fn certificate(&self, leaf: Leaf) -> QuorumCertificate {
        self.votes(leaf, 3)
    }

    fn votes(&self, leaf: Leaf, count: usize) -> QuorumCertificate {
        let hash = leaf.hash();
        let votes = self.keys.iter().take(count).map(|key| {
            let vote = Vote {
                cluster: self.trust.cluster(),
                epoch: self.trust.view().epoch(),
                sequence: 1,
                log_size: 1,
                log_root: hash,
                ballot: merkle::root(&[hash]),
                number: 1,
            };
            let signed = Signed::sign(vote, cert_chain::key_id(&key.verifying_key()), key);
            (signed, merkle::inclusion(&[hash], 0).unwrap())
        });
        QuorumCertificate::new(leaf, votes.collect())
    }

    /// Returns the message that the recipient or the sender signs for `verdict`, or `None` for Expired.
    pub fn evidence(&self, nro: &Signed<Nro>, verdict: Verdict) -> Option<Vec<u8>> {
        let answer = MailReference::to(nro);
        match verdict {
            Verdict::Released => Some(self.recipient.sign(Nrr(answer)).unwrap().bytes().to_vec()),
            Verdict::Withdrawn => Some(self.sender.sign(Withdrawal(answer)).unwrap().bytes().to_vec()),
            Verdict::Refused => Some(self.recipient.sign(Refusal(answer)).unwrap().bytes().to_vec()),
            Verdict::Expired => None,
        }
    }

    /// Returns a proof of `verdict` for `mail`, as a cluster would issue it.
    pub fn proof(&self, mail: &SealedMail, verdict: Verdict, claim: Claim) -> Proof {
        let (nro, terms) = (mail.nro(), mail.terms());
        let evidence = self.evidence(nro, verdict);
        let time = if verdict == Verdict::Expired {
            terms.expires
        } else {
            terms.created.plus(Span::from_millis(1))
        };
        let leaf = leaf(nro, verdict, evidence.as_deref(), time);
        Proof {
            claim,
            trust: self.trust.clone(),
            nro: nro.bytes().to_vec(),
            evidence,
            certificate: self.certificate(leaf),
            token: self.token(verdict, terms.exchange()),
            disclosure: (terms.protocol == Protocol::Cmp2 && verdict == Verdict::Released)
                .then(|| mail.lock_for(self.sender.sealing_key()).unwrap()),
        }
    }

    /// Starts the nodes. They stop when the returned set is dropped.
    pub fn serve(self: &Arc<Self>, behaviours: [Behaviour; 4]) -> JoinSet<()> {
        self.serve_bounded(behaviours, None)
    }

    /// Like [`World::serve`], with at most `requests` concurrent requests per connection.
    pub fn serve_bounded(self: &Arc<Self>, behaviours: [Behaviour; 4], requests: Option<u32>) -> JoinSet<()> {
        let mut nodes = JoinSet::new();
        for (place, behaviour) in behaviours.into_iter().enumerate() {
            let listener = self.listeners.lock().unwrap()[place].take().unwrap();
            match behaviour {
                Behaviour::Dead => drop(listener),
                Behaviour::Silent => {
                    nodes.spawn(async move {
                        std::future::pending::<()>().await;
                        drop(listener);
                    });
                }
                _ => {
                    let is_far = behaviour == Behaviour::Far;
                    let listener = if is_far { far(listener, &mut nodes) } else { listener };
                    listener.set_nonblocking(true).unwrap();
                    let listener = tokio::net::TcpListener::from_std(listener).unwrap();
                    let stranger = SigningKey::generate(&mut OsRng);
                    let key = if behaviour == Behaviour::Impostor { &stranger } else { &self.keys[place] };
                    let credentials = Credentials::generate(key, &[], fairpost::now()).unwrap();
                    let config = Arc::new(ArcSwap::from(server_config(&credentials).unwrap()));
                    let incoming = Incoming::new(listener, config, IncomingOptions::default());
                    let world = Arc::clone(self);
                    let incoming = incoming.inspect(move |_| world.connections.lock().unwrap()[place] += 1);
                    let node = Node { world: Arc::clone(self), place, behaviour };
                    nodes.spawn(async move {
                        tonic::transport::Server::builder()
                            .max_concurrent_streams(requests)
                            .add_service(ExchangeServer::new(node.clone()))
                            .add_service(TokensServer::new(node.clone()))
                            .add_service(ClusterServer::new(node))
                            .serve_with_incoming(incoming)
                            .await
                            .unwrap();
                    });
                }
            }
        }
        nodes
    }

    /// Returns the node index and method of each request received, in order.
    pub fn asked(&self) -> Vec<(usize, Method)> {
        self.asked.lock().unwrap().iter().map(|(_, place, method)| (*place, *method)).collect()
    }

    /// Like [`World::asked`], but only for `mail`. This excludes late requests that an earlier call for another mail
    /// left in flight.
    pub fn asked_of(&self, mail: &SealedMail) -> Vec<(usize, Method)> {
        let asked = self.asked.lock().unwrap();
        let of_it = asked.iter().filter(|(nro, ..)| *nro == mail.nro().digest());
        of_it.map(|(_, place, method)| (*place, *method)).collect()
    }

    /// Returns the indices of the nodes that were asked for their signature share for `mail`, in order.
    pub fn asked_shares_of(&self, mail: &SealedMail) -> Vec<usize> {
        let asked = self.asked_shares.lock().unwrap();
        asked.iter().filter(|(nro, _)| *nro == mail.nro().digest()).map(|(_, place)| *place).collect()
    }

    /// Returns the sorted indices of the nodes to which the token for `mail` and `verdict` was submitted.
    pub fn handed(&self, mail: &SealedMail, verdict: Verdict) -> Vec<usize> {
        let token = VerdictToken {
            exchange: mail.exchange().as_bytes().to_vec(),
            verdict: verdict.code().into(),
            token: self.token(verdict, mail.exchange()).to_bytes().to_vec(),
        };
        let handed = self.handed.lock().unwrap();
        let mut places: Vec<usize> =
            handed.iter().filter(|(_, other)| *other == token).map(|(place, _)| *place).collect();
        places.sort_unstable();
        places
    }

    /// Writes both identities, the recipient's card and the trust file, and returns their directory.
    pub fn write_files(&self) -> PathBuf {
        let folder = self.folder.path();
        self.sender.create(&folder.join("sender.id")).unwrap();
        self.recipient.create(&folder.join("recipient.id")).unwrap();
        std::fs::write(folder.join("recipient.card"), self.recipient.card(fairpost::now()).unwrap()).unwrap();
        fairpost::trust::save(&folder.join("cluster.trust"), &self.trust).unwrap();
        folder.to_owned()
    }

    fn verdict(&self, exchange: &ExchangeId) -> Option<Verdict> {
        self.ledger.lock().unwrap().get(exchange).map(|decided| decided.leaf.verdict)
    }

    fn decide(&self, nro: &Signed<Nro>, verdict: Verdict, evidence: Option<Vec<u8>>, time: Timestamp) {
        let leaf = leaf(nro, verdict, evidence.as_deref(), time);
        let decided = Decided { leaf, nro: nro.bytes().to_vec(), evidence };
        self.ledger.lock().unwrap().entry(leaf.exchange).or_insert(decided);
        self.changed.send_replace(());
    }
}

/// Where a node listens behind a slow network, whose other end is `outside`.
fn far(outside: TcpListener, nodes: &mut JoinSet<()>) -> TcpListener {
    let inside = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = inside.local_addr().unwrap();
    outside.set_nonblocking(true).unwrap();
    let outside = tokio::net::TcpListener::from_std(outside).unwrap();
    nodes.spawn(async move {
        let mut connections = JoinSet::new();
        while let Ok((mut client, _)) = outside.accept().await {
            connections.spawn(async move {
                tokio::time::sleep(FAR).await;
                let mut node = tokio::net::TcpStream::connect(address).await.unwrap();
                // Either side may end it as it likes.
                let _ = tokio::io::copy_bidirectional(&mut client, &mut node).await;
            });
        }
    });
    inside
}

fn leaf(nro: &Signed<Nro>, verdict: Verdict, evidence: Option<&[u8]>, time: Timestamp) -> Leaf {
    Leaf {
        exchange: nro.payload().terms.exchange(),
        round: VotingRound::FIRST,
        verdict,
        time,
        nro: nro.digest(),
        evidence: evidence.map(Digest::of),
    }
}

fn combine(shares: &[KeyShare], message: &Message) -> Token {
    let shares: Vec<_> = (0..).zip(shares).map(|(index, share)| (index, share.sign(message))).collect();
    threshold_signing::combine(3, &shares).unwrap()
}
