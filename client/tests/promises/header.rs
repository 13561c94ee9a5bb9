//! Tests which operations need only a sealed mail's header, and which also require its content.

use std::io::{self, Cursor};

use fairpost::SealedMail;
use fairpost::client::{Client, ContentDisclosure, Error, Event, Options};
use fairpost::internal::mail::{self, CoverMail};
use fairpost_fixtures::mock_cluster::Behaviour::Honest;
use fairpost_fixtures::mock_cluster::{MAIL, MockCluster};
use fairpost_proto::ids::{Protocol, Verdict};
use fairpost_proto::verify::{self, ContentCheck};

use crate::workdir::fairpost_command;

/// Long enough to be truncated far from both its header and its end.
fn long_sealed_part(world: &MockCluster, protocol: Protocol) -> Vec<u8> {
    let options = fairpost::seal::Options { protocol, ..Default::default() };
    let (card, long_mail) = (world.card(), Cursor::new(MAIL.repeat(20_000)));
    let mut sealed = Vec::new();
    fairpost::seal::seal(&world.sender, &card, &world.trust, options, long_mail, &mut sealed).unwrap();
    sealed
}

/// Saves only the header and reads it back, as a program does across a restart.
fn restore_from_header(sealed: &[u8]) -> SealedMail {
    let saved = SealedMail::read(sealed).unwrap().without_part().header();
    assert!(saved.len() < 8192 && sealed.starts_with(&saved), "{} bytes", saved.len());
    let restored = SealedMail::read_header(saved.as_slice()).unwrap();
    assert_eq!(restored.header(), saved);
    assert_eq!((restored.size(), restored.is_whole()), (saved.len() as u64, false));
    restored
}

#[tokio::test]
async fn a_saved_header_suffices_for_status_and_proof() {
    let world = MockCluster::new();
    let _nodes = world.serve([Honest; 4]);
    let client = Client::new(world.trust.clone(), Options::default()).unwrap();
    for protocol in [Protocol::Cmp1, Protocol::Cmp2] {
        let sealed = long_sealed_part(&world, protocol);
        let pending = restore_from_header(&sealed);
        assert!(client.status(&world.sender, &pending).await.unwrap().is_none());
        client.redeem(&world.recipient, &SealedMail::read(sealed.as_slice()).unwrap()).await.unwrap();
        let mut watch = client.watch(&world.sender, &pending).unwrap();
        let event = watch.next().await.unwrap();
        assert!(matches!(event, Some(Event::Decided(outcome)) if outcome.verdict == Verdict::Released));
        let (proof, _) = client.proof(&world.sender, &pending, ContentDisclosure::Content).await.unwrap();
        let report =
            verify::verify_with_mail(&proof, &world.trust, Cursor::new(&sealed), io::sink()).unwrap();
        assert!(matches!(report.opening, ContentCheck::Shown { .. }), "{protocol}: {:?}", report.opening);

        let withdrawn = restore_from_header(&long_sealed_part(&world, protocol));
        let outcome = client.withdraw(&world.sender, &withdrawn).await.unwrap();
        assert_eq!(outcome.verdict, Verdict::Withdrawn);
    }
}

#[tokio::test]
async fn operations_that_need_the_content_fail_with_only_the_header() {
    let world = MockCluster::new();
    let _nodes = world.serve([Honest; 4]);
    let client = Client::new(world.trust.clone(), Options::default()).unwrap();
    let mut pending = restore_from_header(&long_sealed_part(&world, Protocol::Cmp2));
    let assert_needs_content =
        |error: String| assert!(error.contains("requires the whole sealed mail"), "{error}");
    assert_needs_content(client.open(&world.recipient, &mut pending).await.unwrap_err().to_string());
    assert_needs_content(client.redeem(&world.recipient, &pending).await.unwrap_err().to_string());
    assert_needs_content(pending.part().unwrap_err().to_string());
    assert!(client.status(&world.sender, &pending).await.unwrap().is_none(), "nothing was signed");
}

#[tokio::test]
async fn a_mail_truncated_after_its_nro_is_still_identified() {
    let world = MockCluster::new();
    let _nodes = world.serve([Honest; 4]);
    let client = Client::new(world.trust.clone(), Options::default()).unwrap();
    let sealed = long_sealed_part(&world, Protocol::Cmp2);
    let header_end = SealedMail::read(sealed.as_slice()).unwrap().header().len();
    let body = sealed.windows(4).position(|bytes| bytes == b"age-").unwrap();
    for cut in 0..body {
        assert!(SealedMail::read_header(&sealed[..cut]).is_err(), "{cut}");
    }
    for cut in [body, body + 1, body + 30, header_end - 1, header_end, header_end + 1, sealed.len() - 1] {
        let mail = SealedMail::read_header(&sealed[..cut]).unwrap();
        assert_eq!(mail.lock_for(world.sender.sealing_key()).is_ok(), cut >= header_end, "{cut}");
        assert!(
            matches!(SealedMail::read(&sealed[..cut]), Err(fairpost::SealedMailError::Body { .. })),
            "{cut}"
        );
    }
    // A proof of acceptance needs no lock.
    let whole = SealedMail::read(sealed.as_slice()).unwrap();
    client.redeem(&world.recipient, &whole).await.unwrap();
    let cut = SealedMail::read_header(&sealed[..header_end - 1]).unwrap();
    let refused = client.proof(&world.sender, &cut, ContentDisclosure::Content).await.unwrap_err();
    assert!(matches!(&refused, Error::Sealed(_)) && refused.to_string().contains("truncated"), "{refused}");
    let (_, report) = client.proof(&world.sender, &cut, ContentDisclosure::Acceptance).await.unwrap();
    assert_eq!(report.verdict, Verdict::Released);
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_accept_a_mail_truncated_after_its_header() {
    const SENDER: &str = "--identity sender.id --cluster cluster.trust";
    const RECIPIENT: &str = "--identity recipient.id --cluster cluster.trust";
    let world = MockCluster::new();
    let _nodes = world.serve([Honest; 4]);
    let folder = world.write_files();
    let part = long_sealed_part(&world, Protocol::Cmp2);
    let whole = SealedMail::read(part.as_slice()).unwrap();
    let terms = whole.terms();
    let cover = CoverMail {
        from: &terms.sender.address,
        to: &terms.recipient.address,
        expires: terms.expires,
        exchange: terms.exchange(),
        protocol: terms.protocol,
        message_id: "1@example.org",
        date: terms.created,
    };
    let mut packed = Vec::new();
    mail::pack(&cover, part.as_slice(), &mut packed).unwrap();
    let half = packed.len() / 2;
    let expect = |code: i32, line: &str| {
        let output = fairpost_command(&folder, line).output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{line}: {output:?}");
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).to_lowercase()
    };
    for (name, bytes) in [("part", &part[..20_000]), ("mail.eml", &packed[..half])] {
        std::fs::write(folder.join(name), bytes).unwrap();
        assert!(expect(0, &format!("status {SENDER} {name}")).contains("undecided"));
        for subcommand in ["open", "refuse"] {
            let message = expect(4, &format!("{subcommand} {RECIPIENT} {name}"));
            assert!(message.contains("save it again"), "{message}");
        }
    }
    assert!(expect(0, &format!("withdraw {SENDER} part")).contains("withdrawn"));
    assert!(expect(0, &format!("watch {SENDER} mail.eml")).contains("withdrawn"));
    expect(0, &format!("proof {SENDER} --output proof mail.eml"));
    expect(0, "verify --cluster cluster.trust proof");

    // The command drains its input, so the writer gets no broken pipe.
    let (input, mut pipe) = io::pipe().unwrap();
    let writer = std::thread::spawn(move || io::copy(&mut part.as_slice(), &mut pipe));
    let output = fairpost_command(&folder, &format!("status {SENDER}")).stdin(input).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    writer.join().unwrap().unwrap();
}

#[test]
fn read_header_reads_little_beyond_the_header() {
    let world = MockCluster::new();
    let sealed = long_sealed_part(&world, Protocol::Cmp1);
    let mut rest = sealed.as_slice();
    SealedMail::read_header(&mut rest).unwrap();
    assert!(rest.len() > sealed.len() - 64 * 1024, "{} of {}", rest.len(), sealed.len());
    // An ordinary mail is rejected here too.
    let plain = b"Subject: x\r\n\r\nbody".as_slice();
    assert!(matches!(SealedMail::read_header(plain), Err(fairpost::SealedMailError::Mail(_))));
}
