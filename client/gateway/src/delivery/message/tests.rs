use mail_parser::MessageParser;

use super::*;
use crate::delivery::gateway::Gateway;
use crate::model::{Exchange, MailOptions};
use crate::testing::{PNG, Provider};

const HOSTILE: &str = "x\r\nBcc: all@example.org\r\n\r\n<script>alert(1)</script>\u{202e}\u{1b}[2J";

fn render(message: Message, gateway: &Gateway, sender: &str) -> Vec<u8> {
    let (brand, texts) = gateway.brand_and_texts(Some(&Address::parse(sender).unwrap()), "en");
    let mut bytes = Vec::new();
    message.write(&brand, &texts).unwrap().read_to_end(&mut bytes).unwrap();
    bytes
}

fn invitation(gateway: &Gateway, sender: &str, options: &MailOptions) -> Message {
    let (sender, at) = (Address::parse(sender).unwrap(), Timestamp::from_seconds(1_798_121_100).unwrap());
    let invitation = RecipientInvitationMail {
        config: &gateway.config,
        texts: &gateway.brand_and_texts(Some(&sender), "en").1,
        sender: &sender,
        recipient: &Address::parse("ben@example.net").unwrap(),
        options,
        exchange: &Exchange::new("1234567890".repeat(6)),
        created: at,
        expires: at,
        pickup_url: Some("https://pickup.example.org/m/1".to_owned()),
        id: "one@example.org".to_owned(),
    };
    invitation.message([fairpost::internal::mail::MAGIC, &[7; 100_000]].concat().into())
}

#[tokio::test]
async fn invitations_show_customer_provider_and_address() {
    let provider = Provider::new();
    std::fs::write(provider.folder.path().join("logo.png"), PNG).unwrap();
    let settings = "[provider]\nname = 'Example Post'\nhelp = 'help@example.org'\nprivacy_url = \
                    'https://example.org/privacy'\n\
                    [domains.'example.com']\nname = 'Bank & <Co>'\nlogo = 'logo.png'\ncolor = '#ffcc00'\ntime_zone = 'Europe/Rome'";
    let gateway = provider.gateway_with(settings).await;
    let options = MailOptions {
        sender_name: "Anna Müller".to_owned(),
        reply_to: Some("claims@example.com".to_owned()),
        ..MailOptions::default()
    };
    let bytes = render(invitation(&gateway, "anna@example.com", &options), &gateway, "anna@example.com");
    let mail = MessageParser::new().parse(&bytes).unwrap();
    assert_eq!(
        mail.subject(),
        Some("Certified mail from Anna Müller (anna@example.com) - Mail number 1234567890123456")
    );
    assert_eq!(mail.from().unwrap().first().unwrap().name(), Some("Anna Müller"));
    assert_eq!(mail.reply_to().unwrap().first().unwrap().address(), Some("claims@example.com"));
    let (text, html) = (mail.body_text(0).unwrap(), mail.body_html(0).unwrap());
    for expected in [
        "Example Post",
        "help@example.org",
        "https://example.org/privacy",
        "15:05 CET",
        "message.fairpost is",
    ] {
        assert!(text.contains(expected) && html.contains(expected), "{expected}: {text}");
    }
    assert!(
        html.contains("Bank &amp; &lt;Co&gt;") && html.contains("background:#ffcc00;color:#000000"),
        "{html}"
    );
    assert!(mail.parts().any(|part| part.content_id() == Some(layout::LOGO_ID) && part.decoded() == PNG));
    let mut sealed = Vec::new();
    fairpost::internal::mail::find(bytes.as_slice(), &mut sealed).unwrap();
    assert!(sealed == [fairpost::internal::mail::MAGIC, &[7; 100_000]].concat());

    let other = render(invitation(&gateway, "anna@example.org", &options), &gateway, "anna@example.org");
    let html = MessageParser::new().parse(&other).unwrap().body_html(0).unwrap().into_owned();
    assert!(!html.contains("Bank") && !html.contains("<img") && html.contains("14:05 UTC"), "{html}");
}

#[tokio::test]
async fn hostile_text_adds_no_header_or_element() {
    let gateway = Provider::new().gateway().await;
    let mut message = invitation(&gateway, "anna@example.org", &MailOptions::default());
    (message.subject, message.from.0, message.title) =
        (HOSTILE.to_owned(), HOSTILE.to_owned(), HOSTILE.to_owned());
    message.blocks.push(TextBlock::Paragraph(HOSTILE.to_owned()));
    message.in_reply_to("<a@b>\r\nBcc: <all@example.org>");
    let bytes = render(message, &gateway, "anna@example.org");
    let mail = MessageParser::new().parse(&bytes).unwrap();
    assert!(mail.bcc().is_none() && mail.in_reply_to().is_none());
    assert_eq!(mail.subject(), Some("x Bcc: all@example.org <script>alert(1)</script> [2J"));
    assert_eq!(
        mail.from().unwrap().mailboxes().map(|from| from.address()).collect::<Vec<_>>(),
        [Some("anna@example.org")]
    );
    assert!(!mail.body_html(0).unwrap().contains("<script>"));
}

#[tokio::test]
async fn unusable_identity_settings_are_named() {
    let provider = Provider::new();
    std::fs::write(provider.folder.path().join("huge.png"), [PNG, &[0; 5_000_000]].concat()).unwrap();
    std::fs::write(
        provider.folder.path().join("svg.png"),
        "<svg xmlns='http://www.w3.org/2000/svg'><script/></svg>",
    )
    .unwrap();
    for (line, expected) in [
        ("logo = 'huge.png'", "more than 100 kB"),
        ("logo = 'svg.png'", "SVG"),
        ("name = \"Bank\\u202e\"", "direction mark"),
        ("color = 'red;x:y'", "not a colour"),
        ("legal_url = 'javascript:alert(1)'", "not an https:// URL"),
        ("time_zone = 'Mars/Olympus'", "time_zone"),
        ("days = 400", "allow 1 to 90 days"),
    ] {
        let error =
            Gateway::open(provider.config(&format!("[domains.'example.org']\n{line}"))).await.err().unwrap();
        let error = format!("{error:#}");
        assert!(error.contains(expected) && error.contains("example.org"), "{error}");
    }
}

#[tokio::test]
async fn long_ascii_subjects_are_folded_not_encoded() {
    let (_provider, gateway) = Provider::with_gateway().await;
    for (subject, is_encoded) in
        [("A long subject. ".repeat(9) + "End", false), ("=?utf-8?q?a?=".to_owned(), true)]
    {
        let message = invitation(&gateway, "anna@example.org", &MailOptions::default());
        let bytes = render(Message { subject: subject.clone(), ..message }, &gateway, "anna@example.org");
        let mail = MessageParser::new().parse(&bytes).unwrap();
        let raw_subject = str::from_utf8(mail.headers().get("Subject").unwrap().raw_value()).unwrap();
        assert_eq!((mail.subject(), raw_subject.contains("=?")), (Some(&*subject), is_encoded));
        assert!(raw_subject.lines().all(|line| line.len() <= 78));
    }
}
