//! Fuzzes the replies of an SMTP server, from its greeting to the end of one mail.

use std::time::Duration;

use fairpost_hostile::{Target, run};

use super::Error;
use super::connection::{Connection, OutgoingMail};

async fn send(replies: &[u8]) -> Result<(), Error> {
    let stream = tokio::io::join(replies, tokio::io::sink());
    let connection = Connection::greet(stream, "[127.0.0.1]", Duration::from_secs(600)).await;
    let mut connection = connection.map_err(|error| Error::Temporary(error.to_string()))?;
    let (from, to, mail) = (String::new(), "ben@example.net".to_owned(), b"text".to_vec().into());
    let mut outgoing = OutgoingMail {
        from,
        to,
        original_paths: None,
        original_client: None,
        customer_domain: None,
        envelope_id: None,
        is_utf8: true,
        mail,
        is_final_reply_missing: false,
    };
    let Err(failure) = connection.send(&mut outgoing).await else { return Ok(()) };
    drop(connection.reset().await);
    let refusal = failure.into_relay_failure(false);
    refusal.throttling_scope(&outgoing.to);
    Err(refusal.error)
}

#[test]
fn smtp_replies() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    run(vec![
        Target::new("smtp-replies", move |replies| runtime.block_on(send(replies)))
            .seed("220 mx\r\n250 mx\r\n250 ok\r\n251 ok\r\n354 go\r\n250 ok\r\n")
            .seed(
                "220-mx ESMTP\r\n220 Postfix\r\n250-mx\r\n250-PIPELINING\r\n250-SIZE 10240000\r\n250-AUTH PLAIN\r\n\
                 250-DELIVERBY 240\r\n250-FUTURERELEASE 60 2026-01-01T00:00:00Z\r\n250-8BITMIME\r\n250 SMTPUTF8\r\n\
                 250 2.1.0 Ok\r\n250-2.1.5 Ok\r\n250 2.1.5 Ok\r\n354 End data\r\n250 2.0.0 Ok: queued as 4abc\r\n",
            )
            .dictionary(b"\r\n550 5.1.1 no such user|\r\n552 5.3.4 |\r\n421 4.3.2 |\r\n554-relay denied|250-|999.")
            // An error quotes the server, and has no location.
            .places(&[""]),
    ]);
}

#[test]
fn dns_replies() {
    let seed = b"\0\x07\x81\x80\0\x01\0\x01\0\0\0\0\x07example\x03net\0\0\x0f\0\x01\
                 \xc0\x0c\0\x0f\0\x01\0\0\0\x3c\0\x07\0\x0a\x02mx\xc0\x0c";
    assert_eq!(super::dns::parse_records(seed, 7).unwrap(), ["mx.example.net"]);
    // A reply is one datagram, but may announce 65,535 records in each section.
    let target = Target::lenient("dns-reply", |reply| {
        drop(super::dns::parse_records(&reply[..reply.len().min(4096)], 7))
    });
    run(vec![target.seed(seed.to_vec()).memory(64, 32 << 20)]);
}
