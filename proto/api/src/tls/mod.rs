//! TLS between servers, clients and operators, pinned to identity keys.
//!
//! # Specification
//!
//! There is no CA. A peer that wants to authenticate signs, with an Ed25519 identity key, a binding for a TLS key
//! ([`fairpost_proto::tls_key_binding`]); a self-signed certificate for that TLS key carries it. TLS proves possession
//! of the TLS key, and the binding says which identity it speaks for.
//!
//! - A client names the server identity that it expects ([`ExpectedPeer`]), and connects to no other.
//! - A server asks for a certificate but does not require one. It accepts any that proves possession and carries a
//!   binding; each service authorizes each call, from [`ConnectInfo`] and the current view.
//!
//! TLS 1.3, and 1.2 for third-party clients; both with the algorithms of rustls and *ring*. The certificate's names and
//! dates are there for those other clients. Here only the binding counts: an identity is valid as long as the view
//! lists it. Sessions are not resumed, so that every connection proves possession again.
//!
//! # Relies on
//!
//! Identity keys sign nothing but COSE with a `typ`, so no other signature passes for a binding.
//!
//! # Guarantees
//!
//! - A certificate parses only if it carries one binding, and that is for the certificate's own key:
//!   [`PeerCertificate::from_der`] (test `a_binding_for_another_key_is_refused`).
//! - The key whose digest is compared is the key that the handshake proves: both come from one parser.
//! - A pinned client talks to the holder of the pinned identity only: [`client_config`] (tests
//!   `a_client_refuses_another_identity`, `a_client_refuses_a_forged_binding`).
//! - A connection that sends nothing delays no other: [`Incoming`] (test `a_silent_connection_delays_nobody`).
//! - Unknown clients, however many, can't displace members and operators: [`IsKnownPeer`] (test
//!   `unknown_clients_cannot_displace_known_peers`). Without a request they are disconnected (test
//!   `a_connection_without_a_request_is_cut`), also where nothing can be written (test
//!   `a_client_that_never_reads_is_disconnected`).

mod channel;
mod concurrency;
mod config;
mod connection;
mod credentials;
mod http_proxy;
mod incoming;
mod log_throttle;
mod lookup_timeout;
mod peer;
mod proxy_protocol;
mod resolver;
mod task_yielding_reader;

pub use channel::{
    ChannelOptions, ConnectError, Target, TargetError, channel, channel_through, connect_error,
    connect_to_any, server_certificate,
};
pub use concurrency::{ClientIpPrefix, ConcurrencyLimit, ConcurrencyPermit, ConnectionCounts};
pub use config::{ExpectedPeer, client_config, server_config, web_pki_client_config};
pub use connection::{Connection, InFlightRequestGuard};
pub use credentials::{Credentials, CredentialsError};
pub use http_proxy::HttpProxy;
pub use incoming::{ConnectInfo, Incoming, IncomingOptions, IsKnownPeer, TlsStream};
pub use peer::{Error, PeerCertificate};
pub use proxy_protocol::TrustedProxies;
