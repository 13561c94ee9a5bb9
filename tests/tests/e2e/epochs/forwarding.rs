//! Tests how a server answers requests that a server of another epoch has forwarded.

use fairpost::sealed_mail::SealedMail;
use fairpost_api::v1::State;
use fairpost_api::v1::exchange_client::ExchangeClient;
use fairpost_proto::ids::Protocol;
use fairpost_proto::request::Method;
use fairpost_tests::{Cluster, Parties, Settings, eventually, is_undecided, open, request, sign_request};
use tonic::{Code, Request};

use super::hand_over::client;
use super::{HOUR, start_next_epoch};

/// Asks n4 for the status like a version 0.1.0-2 server of epoch 1, which passes the response on unchecked.
async fn forwarded_status(cluster: &Cluster, people: &Parties, sealed: &SealedMail) -> Result<State, Code> {
    let (nro, channel) = (sealed.nro(), cluster.channel(3).unwrap());
    let status_request = request(cluster.trust.cluster(), Method::Status, nro, None);
    let mut forwarded =
        Request::new(sign_request(&people.sender, status_request, nro.bytes(), None).unwrap());
    for (name, epoch) in [("fairpost-from-epoch", 1), ("fairpost-for-epoch", 0)] {
        forwarded.metadata_mut().insert(name, epoch.into());
    }
    let response = ExchangeClient::new(channel).get_status(forwarded).await;
    response.map(|outcome| outcome.get_ref().state()).map_err(|status| status.code())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn lagging_members_deny_nothing_to_legacy_forwarders() {
    // The next epoch begins long after the test, so the old servers keep their mails.
    let mut old = Cluster::start(Settings { skew_millis: 300_000, ..Settings::default() }).await.unwrap();
    let people = Parties::new(&old).unwrap();
    let seal = || people.seal(&old, Protocol::Cmp2, HOUR).unwrap();
    let (mut opened, unopened) = (seal(), seal());
    let _new = start_next_epoch(&old, &["n1", "n2", "n3", "n4"]).await;

    old.stop(3).await.unwrap();
    open(&client(&old, 0), &people, &mut opened).await.unwrap();
    (0..3).for_each(|server| old.kill(server).unwrap());
    old.launch(3).unwrap();
    let (channel, cluster) = (old.channel(3).unwrap(), old.trust.cluster());
    let lags =
        async || is_undecided(&channel, cluster, &people.sender, opened.nro()).await.ok()?.then_some(());
    eventually("a server that lacks the verdict", lags).await.unwrap();
    assert_ne!(forwarded_status(&old, &people, &opened).await, Ok(State::Undecided));

    old.launch_each(0..2).unwrap();
    for (sealed, expected) in [(&opened, State::Released), (&unopened, State::Undecided)] {
        let forwarded_state = async || forwarded_status(&old, &people, sealed).await.ok();
        assert_eq!(
            eventually("the response to the forwarded status call", forwarded_state).await.unwrap(),
            expected
        );
    }
}
