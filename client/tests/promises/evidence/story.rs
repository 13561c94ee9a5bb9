//! Tests what a delivery certificate shows of a mail's history and content, and to whom.

use std::io::Cursor;

use fairpost::ca::{Ca, Role};
use fairpost::delivery_certificate::{self, Brand, Certificate, Event, EventKind, Language, Logo, TimeZone};
use fairpost::internal::authentication::{Authentication, Method};
use fairpost::internal::file_import::FileType;
use fairpost::{Identity, Proof, SealedMail, Span, Verdict};
use fairpost_proto::evidence::{MailReference, Nrr};
use fairpost_proto::evidence_log_leaf::Leaf;
use fairpost_proto::ids::Digest;

use super::{PostedMail, assert_has, replaced, run, save_for_inspection};

const VERDICTS: [Verdict; 4] = [Verdict::Released, Verdict::Refused, Verdict::Expired, Verdict::Withdrawn];
const VERIFY_URL: &str = "https://certified.example.org/verify";
const LOGO: &[u8] = include_bytes!("logo.png");

fn events() -> Vec<Event> {
    let at = |minutes: u64| fairpost::now().plus(Span::from_seconds(60 * minutes));
    vec![
        Event::new(at(90), EventKind::ReminderSent),
        Event::new(at(1), EventKind::InvitationSent),
        Event::new(at(2), EventKind::InvitationBounced).with_detail("452 <b>mailbox</b> full\r\n"),
        Event::new(at(95), EventKind::CodeSent),
    ]
}

/// Renders `certificate` as a PDF with everything that a provider can add, such as branding and events.
pub(super) fn branded_pdf(certificate: Certificate<'_>, sealed: &[u8]) -> Vec<u8> {
    let provider = Brand::new("Example Post")
        .with_logo(Logo::new(LOGO.to_vec()).unwrap())
        .with_color([0x1d, 0x4f, 0x91])
        .with_help("help@example.org")
        .with_link("Privacy", "https://example.org/privacy");
    let (customer, zone, events) =
        (Brand::new("Example Bank"), TimeZone::new("Europe/Rome").unwrap(), events());
    let certificate = certificate.provider(&provider).customer(&customer).time_zone(&zone).events(&events);
    certificate
        .authentication(Method::Passphrase)
        .verification_page(VERIFY_URL)
        .write_with_mail(Cursor::new(sealed))
        .unwrap()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs Poppler"]
async fn certificate_shows_the_mails_history_and_content() {
    let posted = PostedMail::new().await;
    for verdict in VERDICTS {
        let pdf = branded_pdf(posted.certificate(&posted.proof(verdict)), &posted.sealed);
        save_for_inspection(&format!("{verdict}.pdf"), &pdf);
        let text = posted.pdf_text(&pdf);
        let (proved, stated) = text.split_once("Stated by the provider, not proved by the servers").unwrap();
        assert_has(
            proved,
            &[
                "Example Post for Example Bank",
                "Proved by the certifying servers",
                "Existed no later than",
                "Europe/Rome",
            ],
        );
        assert_has(proved, &["Kündigung <script>alert(1)</script> { $to }", "notice.pdf", "This relies on"]);
        let (_, signed) = stated.split_once("The mail that the sender signed").unwrap();
        assert_has(
            signed,
            &["<notice-17@example.org>", &format!("notice.pdf (3 bytes) SHA-256 {}", Digest::of(b"abc"))],
        );
        assert_has(
            signed,
            &[&format!("<b>\u{FFFD}fdp.exe (5 bytes) SHA-256 {}", Digest::of(b"gr\xFC\xDFe"))],
        );
        let order = [
            "time-stamped (proved above)",
            "handed to the mail server",
            "bounced: 452 <b>mailbox</b> full",
            "Reminder",
            "Code sent",
        ];
        assert!(order.map(|event| stated.find(event).unwrap()).is_sorted(), "{stated}");
        assert_has(stated, &[VERIFY_URL, "Help: help@example.org", "Privacy: https://example.org/privacy"]);
        assert_eq!(
            stated.contains("a passphrase from the sender"),
            matches!(verdict, Verdict::Released | Verdict::Refused)
        );
        assert_eq!(stated.contains("that the sealed mail would have opened"), verdict != Verdict::Released);
        assert_eq!(
            text.contains("that the mail was sent"),
            matches!(verdict, Verdict::Expired | Verdict::Withdrawn)
        );
        assert!(!text.contains("certificate-"), "{text}");

        let (code, report) = posted.verify(&pdf, "");
        assert_eq!(
            (code, &report["posting"]["valid"], &report["seal"]["status"]),
            (0, &true.into(), &"none".into())
        );
        assert_eq!(report["commitment"]["valid"] == true, verdict != Verdict::Released);
    }
    let of_posting = posted.posting_certificate().describe_mail();
    let pdf = branded_pdf(of_posting, &posted.sealed);
    save_for_inspection("Posted.pdf", &pdf);
    save_for_inspection("story.trust", &posted.read("cluster.trust"));
    let (code, report) = posted.verify(&pdf, "");
    assert_eq!(
        (code, &report["claim"], &report["commitment"]["valid"]),
        (0, &"posting".into(), &true.into())
    );
    for language in Language::ALL {
        let pdf = branded_pdf(
            posted.certificate(&posted.proof(Verdict::Refused)).language(*language),
            &posted.sealed,
        );
        save_for_inspection(&format!("{}.pdf", language.code()), &pdf);
        assert!(!posted.pdf_text(&pdf).contains('…'), "{language:?}: a text is cut");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs Poppler"]
async fn page_one_keeps_obstacles_in_a_flood() {
    let (posted, now) = (PostedMail::new().await, fairpost::now());
    let at = |minutes: u64| now.plus(Span::from_seconds(60 * minutes));
    let mut events: Vec<_> = (0..100).map(|minute| Event::new(at(minute), EventKind::CodeSent)).collect();
    events.push(Event::new(at(50), EventKind::Outage).until(at(500)).with_detail("DNS"));
    let kinds = [EventKind::InvitationLate, EventKind::ChoseToAccept, EventKind::DisplayFailed];
    events.extend(kinds.map(|kind| Event::new(at(51), kind)));
    for verdict in VERDICTS {
        let proof = posted.proof(verdict);
        let pdf = posted.certificate(&proof).events(&events).undeliverable().write().unwrap();
        save_for_inspection(&format!("flood-{verdict}.pdf"), &pdf);
        let text = posted.pdf_text(&pdf);
        let (page, _) = text.split_once("Page 1 of").unwrap();
        let (top, below) = page.split_once("Proved by the certifying servers").unwrap();
        let end = Language::English.moment(at(500)).replace(" UTC", "");
        assert_has(
            below,
            &["sender@", "Kündigung", &end, "DNS", "sent late", "chose to accept", "more events"],
        );
        assert!(
            page.split(|letter: char| !letter.is_ascii_hexdigit()).all(|digits| digits.len() <= 16),
            "{page}"
        );
        for part in [&end, "invitation late", "was not completed"] {
            assert_eq!(
                top.contains(part),
                matches!(verdict, Verdict::Expired | Verdict::Withdrawn),
                "{part}: {top}"
            );
        }
        assert_eq!(top.contains("kept it from showing"), verdict == Verdict::Released);
        assert_eq!(page.contains("why no answer was recorded"), verdict == Verdict::Expired);
    }
    events.push(Event::new(at(1), EventKind::Displayed));
    let proof = posted.proof(Verdict::Released);
    let text = posted.pdf_text(&posted.certificate(&proof).events(&events).write().unwrap());
    assert!(text.contains("could not be shown") && !text.contains("kept it from showing"), "{text}");

    let (proof, events) = (posted.proof(Verdict::Expired), [Event::new(now, EventKind::InvitationUnsent)]);
    let text = posted.pdf_text(&posted.certificate(&proof).events(&events).write().unwrap());
    assert_has(&text, &["could not send the invitation"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs Poppler"]
async fn page_one_announces_a_disclosed_letter() {
    let posted = PostedMail::new().await;
    let announces = |certificate: Certificate<'_>| {
        let text = posted.pdf_text(&certificate.write().unwrap());
        text.split_once("Page 1 of").unwrap().0.contains("This file discloses the letter")
    };
    assert!(announces(posted.posting_certificate()));
    for verdict in VERDICTS {
        let proof = posted.proof(verdict);
        assert_eq!(announces(posted.certificate(&proof)), verdict != Verdict::Released, "{verdict}");
        assert!(!announces(posted.certificate(&proof).for_recipient()), "{verdict}");
        assert!(!announces(Certificate::new(&proof, &posted.world.trust)), "{verdict}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs Poppler"]
async fn an_unreached_recipient_is_not_shown_as_silent() {
    use EventKind::*;
    let posted = PostedMail::new().await;
    let (proof, terms) = (posted.proof(Verdict::Expired), posted.mail().terms().clone());
    let (delayed, bounced, blocked) = ("was delayed", "came back as undeliverable", "refused or held back");
    let cases: [(&[EventKind], &[EventKind], Option<&str>); 12] = [
        (&[], &[], None),
        (&[ServerAccepted], &[], None),
        (&[InvitationDelayed], &[], Some(delayed)),
        (&[InvitationDelayed, ServerAccepted], &[], None),
        (&[ServerAccepted, InvitationDelayed], &[], None),
        (&[InvitationDelayed, InvitationRelayed], &[], None),
        (&[InvitationRelayed, InvitationDelayed], &[], Some(delayed)),
        (&[InvitationDelayed, CodeSent], &[], None),
        (&[InvitationDelayed], &[ServerAccepted], Some(delayed)),
        (&[InvitationDelayed], &[InvitationBounced], Some(bounced)),
        (&[ProviderRefused], &[], Some(blocked)),
        (&[ServerAccepted, InvitationHeld], &[], Some(blocked)),
    ];
    for (in_time, late, expected) in cases {
        let mut events = Vec::new();
        for (start, kinds) in [(terms.created, in_time), (terms.expires, late)] {
            let times = (1..).map(|seconds| start.plus(Span::from_seconds(seconds)));
            events.extend(times.zip(kinds).map(|(time, kind)| Event::new(time, *kind)));
        }
        let text = posted.pdf_text(&posted.certificate(&proof).events(&events).write().unwrap());
        let (top, _) = text.split_once("Proved by the certifying servers").unwrap();
        let found = [delayed, bounced, blocked].into_iter().find(|words| top.contains(words));
        assert_eq!(found, expected, "{in_time:?}, then {late:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs Poppler"]
async fn page_one_is_plain_and_can_be_cited() {
    let posted = PostedMail::new().await;
    let exchange = posted.mail().terms().exchange().to_string();
    let tokyo = TimeZone::new("Asia/Tokyo").unwrap();
    let events = events();
    for verdict in VERDICTS {
        let proof = posted.proof(verdict);
        for language in Language::ALL {
            let certificate =
                posted.certificate(&proof).language(*language).time_zone(&tokyo).events(&events);
            posted.write("plain.pdf", certificate.write().unwrap());
            let page = run(&posted.folder, "pdftotext", "-l 1 plain.pdf -").stdout;
            // The names of the cluster and the CA are in quotation marks.
            let unquoted: String = page.split(['“', '”', '„', '«', '»']).step_by(2).collect();
            let is_jargon = |word| ["cluster", "Cluster", "clúster", "CA", "CAs", "AC"].contains(&word);
            assert!(!unquoted.split(|letter: char| !letter.is_alphabetic()).any(is_jargon), "{page}");
            assert_eq!([&exchange[..16], "JST"].map(|text| page.matches(text).count()), [1, 1], "{page}");
        }
    }
    // In winter and in summer.
    let events = [1_799_000_000, 1_814_000_000]
        .map(|time| Event::new(fairpost::Timestamp::from_seconds(time).unwrap(), EventKind::ReminderSent));
    let rome = TimeZone::new("Europe/Rome").unwrap();
    let pdf =
        posted.certificate(&posted.proof(Verdict::Expired)).time_zone(&rome).events(&events).write().unwrap();
    assert_has(&posted.pdf_text(&pdf), &["CET (UTC+01:00)", "CEST (UTC+02:00)"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs Poppler and ZBar"]
async fn qr_code_leads_to_the_verification_page() {
    let posted = PostedMail::new().await;
    let proof = posted.proof(Verdict::Expired);
    posted.write(
        "qr.pdf",
        Certificate::new(&proof, &posted.world.trust).verification_page(VERIFY_URL).write().unwrap(),
    );
    run(&posted.folder, "pdftoppm", "-f 2 -r 150 -gray -singlefile qr.pdf qr").expect(0);
    assert_eq!(run(&posted.folder, "zbarimg", "--nodbus --quiet --raw qr.pgm").stdout.trim(), VERIFY_URL);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs Poppler"]
async fn recipient_copy_hides_unreleased_content() {
    let posted = PostedMail::new().await;
    let proofs = VERDICTS.map(|verdict| posted.proof(verdict));
    let of_posting = posted.posting_certificate().describe_mail();
    for (index, certificate) in
        proofs.iter().map(|proof| posted.certificate(proof)).chain([of_posting]).enumerate()
    {
        let pdf = branded_pdf(certificate.subject("Lease").for_recipient(), &posted.sealed);
        let (text, contents) =
            (posted.pdf_text(&pdf), delivery_certificate::read(pdf.as_slice()).unwrap().unwrap());
        let is_released = index == 0;
        for secret in ["Kündigung", "notice", "Lease"] {
            assert_eq!(text.contains(secret), is_released, "{secret}: {text}");
        }
        assert_eq!((contents.sealed.is_some(), contents.opening), (is_released, None));
        assert!(text.contains("Recipient's copy") && posted.verify(&pdf, "").0 == 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs Poppler"]
async fn posting_of_another_mail_is_rejected() {
    let posted = PostedMail::new().await;
    let (other, proof) = (posted.another().await, posted.proof(Verdict::Expired));
    let refused = posted.certificate(&proof).posting(&other.posting).write();
    assert!(matches!(refused, Err(delivery_certificate::Error::OtherPosting { .. })));
    let pdf = posted.certificate(&proof).write().unwrap();
    let (code, report) =
        posted.verify(&replaced(&pdf, &posted.posting.to_bytes(), &other.posting.to_bytes()), "");
    assert_eq!((code, &report["posting"]["valid"]), (4, &false.into()), "{report}");

    posted.write("whole.pdf", &pdf);
    run(&posted.folder, "pdfdetach", "-saveall whole.pdf").expect(0);
    // Released readers refuse a PDF in which two files look like proofs.
    assert_eq!(FileType::of(&posted.read("posting.cbor")), None);
    posted.fairpost("verify --opening message.opening posting.cbor").expect(0);
    assert_eq!(PostedMail::new().await.verify(&pdf, "").0, 4, "another cluster");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs Poppler"]
async fn authentication_is_read_from_the_receipt() {
    let posted = PostedMail::new().await;
    let (now, mail) = (fairpost::now(), posted.mail());
    let mut recipient = Identity::load(&posted.folder.join("recipient.id")).unwrap();
    let authentication = Authentication::new(Method::OpenIdConnect).with_name("Bob, O=Müller\u{202E}\x1b");
    let (address, key) = (recipient.address().clone(), recipient.verifying_key());
    let issued = Ca::new(&posted.folder.join("ca"))
        .issue(&address, &key, Role::Recipient(&authentication, None), 60, now)
        .unwrap();
    recipient.install(&issued, now).unwrap();
    let receipt = recipient.sign(Nrr(MailReference::to(mail.nro()))).unwrap();
    let anchors = &posted.world.trust.view().constitution().anchors;
    receipt.signer().verify(anchors, address.as_str(), now).unwrap();
    let plain = posted.proof(Verdict::Released);
    let leaf = Leaf { evidence: Some(receipt.digest()), ..*plain.certificate.leaf() };
    let proof = Proof {
        evidence: Some(receipt.bytes().to_vec()),
        certificate: posted.world.certificate(leaf),
        ..plain
    };

    let pdf = branded_pdf(posted.certificate(&proof), &posted.sealed);
    save_for_inspection("authenticated.pdf", &pdf);
    save_for_inspection("authenticated.trust", &posted.read("cluster.trust"));
    assert_has(
        &posted.pdf_text(&pdf),
        &["a login with OpenID Connect", "Verified name Bob, O=Müller\u{FFFD}\u{FFFD}"],
    );
    let expected = serde_json::json!({"method": "openid-connect", "name": "Bob, O=Müller\u{FFFD}\u{FFFD}"});
    assert_eq!(posted.verify(&pdf, "").1["authentication"], expected);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs Poppler"]
async fn long_content_is_truncated_visibly() {
    let posted = PostedMail::new().await;
    let name = "x".repeat(500);
    let part = format!("--b\r\nContent-Type: image/png; name={name}.png\r\n\r\nx\r\n");
    let nested = format!("--b\r\n{}\r\n", "Content-Type: message/rfc822\r\n\r\n".repeat(20_000));
    let mail = format!(
        "Subject: One\r\nSubject: Two\r\nContent-Type: multipart/mixed; boundary=b\r\n\r\n\
         {}{nested}--b--\r\n",
        part.repeat(149)
    );
    let (mut sealed, mut opening, world) = (Vec::new(), Vec::new(), &posted.world);
    let to = fairpost::seal::Addressee::Card(&world.card());
    fairpost::seal::seal_with_opening(
        &world.sender,
        to,
        &world.trust,
        Default::default(),
        Cursor::new(mail),
        &mut sealed,
        &mut opening,
    )
    .unwrap();
    let proof = world.proof(
        &SealedMail::read(sealed.as_slice()).unwrap(),
        Verdict::Expired,
        fairpost_proto::proof::Claim::Verdict,
    );
    let events: Vec<_> = (0..25).flat_map(|_| events()).collect();
    let pdf = Certificate::new(&proof, &world.trust)
        .opening(&opening)
        .describe_mail()
        .events(&events)
        .write()
        .unwrap();
    save_for_inspection("long.pdf", &pdf);
    let text = posted.pdf_text(&pdf);
    assert_has(&text, &["50 more, which are not listed", "40 more events", "Page 3 of", "fairpost verify"]);
    assert!(!text.contains("Subject"), "an ambiguous subject is not shown");
    assert_eq!(text.replace(' ', "").matches(".png(1bytes)").count(), 100);
}

#[test]
fn bad_logos_and_zones_are_refused() {
    let huge = include_bytes!("huge.png").to_vec();
    for (bytes, cause) in [
        (b"<?xml version='1.0'?><svg><script/></svg>".to_vec(), "is an SVG"),
        (b"GIF89a".to_vec(), "neither PNG nor JPEG"),
        (LOGO[..LOGO.len() / 2].to_vec(), "damaged"),
        (b"\xFF\xD8\xFF\xE0".to_vec(), "damaged"),
        ([LOGO, &vec![0; Logo::MAX_BYTES]].concat(), "larger than 256 KiB"),
        (huge, "4000 x 4000 pixels"),
    ] {
        assert_has(&Logo::new(bytes).unwrap_err().to_string(), &[cause]);
    }
    assert_eq!(Logo::new(include_bytes!("logo.jpg").to_vec()).unwrap().media_type(), "image/jpeg");
    assert_has(&TimeZone::new("Rome").unwrap_err().to_string(), &["such as Europe/Rome"]);
}
