//! Two providers on one cluster: the first sends, and the second confirms what recipients answer.

mod forgery;
pub(crate) mod hsm;
mod migration;
mod obstacles;
mod providers;

use fairpost_tests::browser::{Browser, Scripts};
use fairpost_tests::release::Release;

use providers::{CONTENT, Providers};

/// One cluster serves all of these, because adding the providers' CAs to it takes a reconfiguration.
#[tokio::test(flavor = "multi_thread")]
async fn second_provider_confirms_only_real_answers() {
    let mut providers = Box::pin(Providers::start()).await;
    Box::pin(accepted_in_chromium(&providers)).await;
    Box::pin(obstacles::wrong_codes_and_scanners_confirm_nothing(&providers)).await;
    Box::pin(obstacles::crashes_and_lies_lose_no_mail(&providers)).await;
    Box::pin(obstacles::unconfirmable_mail_bounces(&providers)).await;
    Box::pin(obstacles::too_many_mails_are_no_failure(&providers)).await;
    Box::pin(migration::pending_mails_survive(&mut providers)).await;
    migration::successors_keep_the_operator_id(&providers);
    Box::pin(migration::new_customers_stay_unnamed(&providers)).await;
    Box::pin(forgery::neither_gateway_suffices(&providers)).await;
    Box::pin(forgery::requests_are_guarded(&providers)).await;
    Box::pin(hsm::keys_stay_in_the_token(&providers)).await;
}

/// Fills in the code, if there is one, and presses the page's first button.
async fn submit_page(browser: &Browser, code: &str, expected: &str, screenshot: &str) {
    let fill = format!("document.querySelector('#code')?.setAttribute('value', '{code}');");
    browser.run_script(&(fill + "document.querySelector('button').click()")).await;
    browser.wait_for_text(&[expected]).await;
    browser.save_screenshot(screenshot).await;
}

async fn accepted_in_chromium(providers: &Providers) {
    let recipient = "ben@example.net";
    let link = providers.send(recipient, "").await;
    let (first, second) = tokio::join!(Browser::start(Scripts::On), Browser::start(Scripts::On));
    first.navigate(&link).await;
    first.wait_for_text(&["Second Post"]).await;
    submit_page(&first, "", recipient, "landing").await;
    let code = providers.pickup_code(recipient).await;
    first.navigate(&link).await;
    submit_page(&first, &code, "not confirmed yet", "waiting").await;

    let (link, code) = providers.confirmation_link_and_code(recipient).await;
    second.set_screen(375, 800, "light").await;
    second.navigate(&link).await;
    second.wait_for_text(&["anna@example.org", recipient]).await;
    second.save_screenshot("confirm").await;
    submit_page(&second, &code, "that you accept", "confirmed").await;
    submit_page(&first, "", CONTENT, "read").await;

    let certificate = providers.certificate(recipient).await;
    providers.assert_confirmed(&certificate, "released").await;
    let pdf_text = providers.pdf_text(&certificate);
    for part in [
        "Confirmed by “Certified mail of example.com”",
        "Recipient's key held by the provider",
        "Four Notaries",
    ] {
        assert!(pdf_text.contains(part), "{part}: {pdf_text}");
    }
    let released = Release::from_commit(fairpost_tests::release::LATEST).unwrap().program("fairpost");
    let arguments = ["verify", "--cluster", &providers.path("first/cluster.trust")];
    let verified = fairpost_tests::run(released.to_str().unwrap(), arguments, &certificate).await.unwrap();
    assert_eq!(verified.code, Some(0), "{verified:?}");
}
