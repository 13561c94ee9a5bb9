//! Tests that the parties still get the token and the proof of a decided mail when they can reach the nodes, but the
//! nodes cannot reach each other.

use std::time::{Duration, Instant};

use anyhow::ensure;
use fairpost::client::{Client, Options};
use fairpost_proto::evidence::{MailReference, Nrr};
use fairpost_proto::ids::Verdict;
use fairpost_proto::request::Method;
use fairpost_tests::fault_injection::{FaultCluster, Link};
use fairpost_tests::{Settings, call, eventually, prove, request, sign_request};

use crate::scenario;
use crate::traffic::{exchange, open_and_check, seal, wait_until_all_certified};

scenario!(parties_are_served_while_no_node_reaches_another, async {
    let mut testbed = FaultCluster::start("own-shares", Settings::default(), 7).await?;
    let mut sealed = seal(&testbed)?;
    let contact = 0;
    // Call the contact directly: the SDK would also try other nodes, which would then have the token too.
    let (channel, recipient) = (testbed.cluster.channel(contact)?, &testbed.people.recipient);
    let receipt = recipient.sign(Nrr(MailReference::to(sealed.nro())))?;
    let redeem = async || {
        let evidence = Some(receipt.bytes());
        let unsigned = request(testbed.cluster.trust.cluster(), Method::Redeem, sealed.nro(), evidence);
        let message = sign_request(recipient, unsigned, sealed.nro().bytes(), evidence).ok()?;
        call(&channel, Method::Redeem, message).await.ok()
    };
    eventually("the contact's verdict", redeem).await?;
    wait_until_all_certified(&testbed).await?;
    // Each node now has the token, or the quorum certificate that it needs to give its signature share.
    (0..4).for_each(|node| testbed.network.set_node(node, Link::CUT));
    testbed.cluster.signal(contact, "STOP")?;
    let options = Options { first: Some(1), deadline: Duration::from_secs(50), ..Options::default() };

    let started = Instant::now();
    let sender = Client::new(testbed.cluster.trust.clone(), options)?;
    let report = prove(&sender, &testbed.people, &mut sealed).await?;
    ensure!(report.verdict == Verdict::Released, "{}", report.verdict);
    println!("the sender's proof took {:?}", started.elapsed());

    let started = Instant::now();
    let recipient = Client::new(testbed.cluster.trust.clone(), options)?;
    open_and_check(&testbed, &recipient, &mut sealed).await?;
    println!("the recipient's token took {:?}", started.elapsed());

    testbed.network.set_all(Link::CLEAR);
    testbed.cluster.signal(contact, "CONT")?;
    testbed.wait_for_equal_logs().await?;
    exchange(&testbed, &testbed.cluster.client(1)?).await?;
    testbed.mark_passed();
    Ok(())
});
