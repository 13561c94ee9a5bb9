//! Fuzzes whole LMTP sessions. No seed has a `From` field, so no mail is certified and sessions leave no state.

use std::sync::Arc;

use fairpost_hostile::{Target, run};
use tokio::io::AsyncReadExt as _;

use super::{ListenerKind, Session};
use crate::delivery::gateway::Gateway;
use crate::testing::Provider;

const SETTINGS: &str = "[cards]\nask_providers = false\n[relay]\npickup_url = 'https://pickup.example.org'\n\
                        [submission]\nlisten = '127.0.0.1:0'\nmax_bytes = 200000\nrecipients = 3";
const SUBMISSION: &str = "LHLO mx.example.org\r\nXFORWARD NAME=mx ADDR=192.0.2.1 IDENT=4abc\r\n\
    MAIL FROM:<anna@example.org> SIZE=120 BODY=8BITMIME SMTPUTF8 RET=HDRS ENVID=a+2Bb AUTH=<>\r\n\
    RCPT TO:<\"b n\"@example.net> NOTIFY=FAILURE,DELAY ORCPT=rfc822;ben@example.net\r\nRCPT TO:<carla@example.com>\r\n\
    DATA\r\nSubject: a\r\n\r\n..text\r\n.\r\nRSET\r\nVRFY ben\r\nNOOP\r\nQUIT\r\n";
const BOUNCE: &str = "LHLO mx\r\nMAIL FROM:<>\r\nRCPT TO:<bounce@certified.example.org>\r\n\
    RCPT TO:<bounce+00112233445566778899aabbccddeeff@certified.example.org>\r\nDATA\r\n.\r\nQUIT\r\n";

#[test]
fn lmtp() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let (runtime, provider) = (Arc::new(runtime), Provider::new());
    let _context = runtime.enter();
    let gateway = runtime.block_on(Gateway::open(provider.config(SETTINGS))).unwrap();
    let runtime = Arc::clone(&runtime);
    let replies = move |input: &[u8], cut: usize| {
        let (mut output, settings) = (Vec::new(), gateway.config.submission.clone().unwrap());
        let stream = tokio::io::join(input[..cut].chain(&input[cut..]), &mut output);
        let session =
            Session::new(Arc::clone(&gateway), ListenerKind::Submission, settings, stream).logged_in();
        drop(runtime.block_on(session.run()));
        String::from_utf8(output).unwrap()
    };
    assert!(replies(SUBMISSION.as_bytes(), 0).contains("\r\n354 "));
    let target = Target::lenient("lmtp", move |input| {
        let uncut_replies = replies(input, 0);
        for line in uncut_replies.split_terminator("\r\n").map(str::as_bytes) {
            assert!(matches!(line, [b'2'..=b'5', b'0'..=b'9', b'0'..=b'9', b' ' | b'-', ..]), "no reply");
            assert!(line.len() <= 510 && line.iter().all(|byte| (b' '..=b'~').contains(byte)), "a bad line");
        }
        assert!(
            uncut_replies == replies(input, input.len() * 7 / 8),
            "the replies depend on how the input is cut"
        );
    });
    run(vec![
        target
            .seed("LHLO mx\r\nMAIL FROM:<>\r\n")
            .seed(SUBMISSION)
            .seed(BOUNCE)
            .dictionary(
                b"\r\n.\r\n|\n.\n|\r.|DATA\r\n|NOOP\r\n|RCPT TO:<a@b>\r\n|BDAT 9 LAST\r\n|AUTH PLAIN \
                  | BY=9;R| MT-PRIORITY=-3| HOLDUNTIL=2026-01-01T00:00:00Z| RRVS=2026-01-01T00:00:00Z;C|@[|+FF|xn--",
            )
            // The replies that this test collects.
            .memory(64, 1 << 20)
            .slow(),
    ]);
}

#[test]
fn connector_headers() {
    let target = Target::lenient("connector-header", |input| {
        let header =
            crate::delivery::certify_mail::mail_header::MailHeader::read(&mut input.to_vec().into()).unwrap();
        if header.is_some_and(|header| super::connector::check_origin(&header, "example.org").is_ok()) {
            assert!(fairpost_mime::mime::find(input, b"dkim-signature").is_some());
        }
    });
    run(vec![
        target
            .seed(super::tests::hosted::ORIGIN)
            .dictionary(b"(|)|;|dkim=pass |\r\n\t|l=1;")
            .memory(64, 1 << 20),
    ]);
}

#[test]
fn inbound_paths() {
    let target = Target::lenient("inbound-path", |input| {
        if let Some(path) = super::raw_path::RawPath::parse(input, "MAIL FROM:") {
            let bracketed = [b"<", path.address, b">"].concat();
            assert!(input.windows(bracketed.len()).any(|window| window == bracketed));
            std::hint::black_box((path.size(), path.is_utf8()));
        }
    });
    run(vec![target.seed("MAIL FROM:<\"a\\\">\"@[192.0.2.1]> SIZE=1 SMTPUTF8\r\n").memory(64, 1 << 20)]);
}
