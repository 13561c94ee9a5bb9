//! What a new draft takes over from a mailing, and how a recipient tells its letters apart.

use super::super::fixture::{ANNA, BEN, LETTER, PortalGateway};
use super::{send, start};

#[tokio::test]
async fn a_copy_has_only_text_and_settings() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let last_day =
        jiff::Timestamp::now().to_zoned_datetime(jiff::tz::TimeZone::UTC).date().tomorrow().unwrap();
    let last_day = last_day.tomorrow().unwrap().to_string();
    let settings =
        [("factor", "passphrase"), ("language", "it"), ("reference", "Yard"), ("last_day", &last_day)];
    let path = start(&anna, &[BEN], &settings).await;
    let mut mails = Vec::new();
    for rows in [&[][..], &[1]] {
        mails = send(&portal.gateway, &path, rows.iter().copied()).await;
        let copy = anna.post(&format!("{path}/copy"), &[]).await;
        for words in [
            "Table of recipients",
            "New rent",
            "The rent rises.",
            "\"passphrase\" selected",
            "\"it\" selected",
        ] {
            copy.expect(200, words);
        }
        for words in [".pdf", BEN, "Flat", "Yard", &last_day] {
            assert!(!copy.text.contains(words), "{words}: {copy:?}");
        }
    }
    portal.gateway.store.files().remove(&mails[0].opening_file()).await.unwrap();
    anna.post(&format!("{path}/copy"), &[]).await.expect(422, "no longer keep");
}

#[tokio::test]
async fn a_copied_letter_never_becomes_a_mailing() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let mail = send(&portal.gateway, &start(&anna, &[BEN], &[]).await, [1]).await.remove(0);
    let draft = anna.post(&format!("/mails/{}/again", mail.exchange), &[]).await;
    assert!(!draft.expect(200, "1.pdf").text.contains("mailing=1"));
    for (to, is_warned) in
        [(BEN, false), ("ida@example.net", true), ("ben@example.net; urs@example.net", true)]
    {
        let form = anna.get(&draft.path).await;
        let copied_for = ("copied_for", form.between("name=\"copied_for\" value=\"", "\""));
        let fields = [LETTER[1], ("to", to), copied_for, form.revision()[0]];
        let preview = anna.post(&format!("{}?mailing=1", draft.path), &fields).await;
        assert!(preview.path.ends_with("/preview"), "{preview:?}");
        assert_eq!(preview.text.contains("copied from a mail to ben@example.net"), is_warned);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_mail_to_a_recipient_names_its_letter() {
    let (mut portal, anna) = PortalGateway::with_anna().await;
    let path = start(&anna, &[BEN, "ida@example.net", BEN], &[]).await;
    let mails = send(&portal.gateway, &path, 1..=3).await;
    portal.start_queue();
    for (position, mail) in [(1, &mails[0]), (2, &mails[2])] {
        let invitation =
            portal.await_mail(BEN, &format!("Letter {position} of 2. Each is accepted separately.")).await;
        assert!(invitation.subject().unwrap().ends_with(&mail.exchange.as_str()[..16]));
    }
    assert!(!portal.await_mail("ida@example.net", "/m/").await.body_text(0).unwrap().contains("separately"));
    portal.await_mail(ANNA, "Mailing sent").await;
    portal.accept(BEN).await;
    portal.await_mail(BEN, "You have accepted").await;
    anna.post(&format!("{path}/remind"), &[]).await;
    portal.await_mail(BEN, "Reminder").await;
    anna.post(&format!("{path}/withdraw"), &[("notify", "on"), ("reason", "Wrong sum")]).await;
    portal.await_mail(BEN, "Wrong sum").await;
    assert_eq!(portal.mailboxes.mails_to(BEN).len(), 6);
    for (_, stored) in portal.mailboxes.mails_to(BEN) {
        let mail = mail_parser::MessageParser::new().parse(&stored.mail[..]).unwrap();
        let number = mail.subject().unwrap().rsplit(' ').next().unwrap();
        assert!(mails.iter().any(|one| one.exchange.as_str()[..16] == *number), "{:?}", mail.subject());
        assert!(mail.body_text(0).unwrap().contains(&format!("Mail number: {number}")));
    }
}
