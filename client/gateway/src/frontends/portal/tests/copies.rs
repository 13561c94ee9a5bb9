//! A mail as the template for another recipient's.

use super::fixture::{BEN, Page, PortalGateway};

const NORA: &str = "nora@example.net";

/// The items of the warning about a copy.
fn details(preview: &Page) -> Vec<String> {
    if !preview.expect(200, "Send certified mail").text.contains("copied from a mail to ben@example.net") {
        return Vec::new();
    }
    let items = preview.between("<ul>", "</ul>").split_terminator("</bdi></b></li>");
    items.map(|item| item.replace("<li>", "").replace("<b><bdi>", "")).collect()
}

#[tokio::test]
async fn a_copy_names_each_remaining_personal_detail() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let neutral = [("subject", "Rent"), ("text", "It benefits all.")];
    for (personal, detail) in [
        (&[("reference", "H12 <1>")][..], "Reference: H12 &lt;1&gt;"),
        (&[("factor", "sms"), ("phone", "+41 79 123 45 67")], "Recipient's mobile number: +41791234567"),
        (&[("factor", "passphrase"), ("passphrase", "open sesame")], "Passphrase: open sesame"),
        (&[("copy_to", "lawyer@example.com")], "Copy of the outcome to: lawyer@example.com"),
        (&[("text", "Dear Mr MEIER,")], "Message: MEIER"),
        (&[("subject", "Ben's rent")], "Subject: Ben"),
    ] {
        let to = |to| [&neutral, personal, &[("to", to)]].concat();
        let path = anna.send(&to("Ben Meier <ben@example.net>"), &[]).await.mail_path();
        let draft = anna.copy(&portal.mail_at(&path).await).await;
        assert_eq!(details(&anna.edit(&draft, &to(NORA)).await), [detail]);
        assert!(details(&anna.edit(&draft, &to("BEN@example.net")).await).is_empty());
        assert!(details(&anna.edit(&draft, &[neutral[0], neutral[1], ("to", NORA)]).await).is_empty());
        let renamed = [neutral[0], neutral[1], ("to", "Ben Meier <nora@example.net>")];
        assert_eq!(details(&anna.edit(&draft, &renamed).await), ["Recipient's name: Ben Meier"]);
    }
}

#[tokio::test]
async fn copied_files_are_named_and_shown_first() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let store = &portal.gateway.store;
    let path = anna.send(&[], &[("Meier.pdf", "%PDF-")]).await.mail_path();
    let draft = anna.copy(&portal.mail_at(&path).await).await;
    let mut stored = store.draft(&draft["/drafts/".len()..]).await.unwrap().unwrap();
    store.add_draft_file(&stored, "Nora.txt", 0, store.files().writer(0).unwrap()).await.unwrap();
    let preview = anna.edit(&draft, &[("to", NORA), ("subject", "Rent"), ("copied_for", BEN)]).await;
    assert_eq!(details(&preview), ["Attachments: Meier.pdf"]);
    let order = ["Meier.pdf</a>", "<dd>Meier.pdf\nNora.txt", "Send certified mail", "gets this invitation"];
    assert!(order.map(|words| preview.text.find(words).expect(words)).is_sorted());

    // As version 0.6.0 stores a copy.
    stored.progress.original = None;
    store.save_draft_progress(&stored).await.unwrap();
    assert_eq!(details(&anna.get(&preview.path).await), ["Attachments: Meier.pdf, Nora.txt"]);
}
