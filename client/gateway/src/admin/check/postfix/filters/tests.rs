//! Runs `add-port.sh` and the check on configurations with filters, with Postfix's own tools.

use std::fs;
use std::process::Command;

use super::super::aliases;
use super::*;
use crate::testing::Provider;

const PORTS: &str = "[submission]\nlisten = '127.0.0.1:10025'\ninbound_listen = '127.0.0.1:10027'\n\
                     [connector]\nlisten = '127.0.0.1:10029'\nhost = 'localhost'\nsecrets = {}";
const SMTP: &str = "smtp inet n - n - - smtpd";
const AMAVIS: &str = "amavis unix - - n - 2 smtp\n127.0.0.1:10035 inet n - n - - smtpd -o content_filter=";
const FILTER: &str = "content_filter=amavis:[127.0.0.1]:10024";
/// The command from the manual of 0.5.0, which drops the content filter.
const LOSE_FILTER: &str = "postconf -P 127.0.0.1:10028/inet/content_filter=";

/// Runs the script, in which `add` is `add-port.sh`. Returns what is wrong with the result.
async fn problems(main: &str, master: &str, script: &str) -> String {
    let directory = tempfile::tempdir().unwrap();
    let machine = "compatibility_level = 3.6\nmyhostname = mx.example.org\ninet_protocols = ipv4";
    fs::write(directory.path().join("main.cf"), format!("{machine}\n{main}\n")).unwrap();
    fs::write(directory.path().join("master.cf"), format!("{master}\n")).unwrap();
    let add = format!("add() {{ sh {}/../../ops/postfix/add-port.sh \"$@\"; }}", env!("CARGO_MANIFEST_DIR"));
    let mut shell = Command::new("sh");
    let output = shell
        .args(["-ec", &format!("{add}\n{script}")])
        .env("MAIL_CONFIG", directory.path())
        .output()
        .unwrap();
    assert!(output.status.success() && output.stderr.is_empty(), "{script}: {output:?}");
    let (postfix, config) =
        (Postfix::read(Some(directory.path())).await.unwrap(), Provider::new().config(PORTS));
    let found = check_filters(&postfix, &config).into_iter().chain(aliases::check_aliases(&postfix, &config));
    found.filter(|finding| finding.level > Severity::Ok).map(|finding| finding.found + "\n").collect()
}

#[tokio::test]
#[ignore = "system, ci: needs Postfix"]
async fn a_content_filter_is_preserved_or_its_loss_reported() {
    let postscreen = "smtp inet n - n - 1 postscreen\nsmtpd pass - - n - - smtpd";
    let unmapped = format!("{FILTER}\nreceive_override_options = no_address_mappings");
    for (main, port, words) in [
        (FILTER, SMTP, "that main.cf names"),
        (&*unmapped, postscreen, "smtpd/pass bypasses"),
        ("", &*format!("{SMTP} -o {FILTER}"), "nothing uses the transport amavis"),
    ] {
        let master = format!("{port}\n{AMAVIS}");
        assert_eq!(problems(main, &master, "add inbound").await, "");
        let found = problems(main, &master, &format!("add inbound; {LOSE_FILTER}")).await;
        assert!(found.contains(words), "{found}");
    }
    assert_eq!(problems("", SMTP, "add inbound; ! add inbound 2> /dev/null").await, "");
    let first = format!("{SMTP} -o receive_override_options=no_address_mappings\n{AMAVIS}");
    assert_eq!(problems(FILTER, &first, "add inbound 127.0.0.1:10035/inet").await, "");
    let looping = "add inbound; postconf -P '127.0.0.1:10028/inet/content_filter=fairpost:[127.0.0.1]:10027'";
    assert!(problems("", SMTP, looping).await.contains("mail loop"));
}

#[tokio::test]
#[ignore = "system, ci: needs Postfix"]
async fn customers_checks_are_preserved_or_their_loss_reported() {
    let main = "smtpd_milters = inet:localhost:8891, unix:clamav\nheader_checks = regexp:{ {/exe$$/ REJECT} }\n\
                smtpd_sender_restrictions = check_sender_access inline:{ a@example.org=REJECT }\n\
                smtpd_recipient_restrictions = permit_sasl_authenticated, check_policy_service unix:greylist";
    let submission = "submission inet n - n - - smtpd -o smtpd_milters=unix:rspamd \
                      -o { smtpd_recipient_restrictions = check_policy_service unix:quota }";
    let both = "add submission; add connector";
    assert_eq!(problems(main, SMTP, both).await, "");
    assert_eq!(problems(main, submission, both).await, "");
    let remove_checks = "postconf -P 10587/inet/smtpd_milters= 10587/inet/smtpd_recipient_restrictions= \
                     10588/inet/smtpd_milters=inet:127.0.0.1:8891 fairpost-connector-cleanup/unix/mime_header_checks=";
    let found = problems(main, submission, &format!("{both}; {remove_checks} 2> /dev/null")).await;
    for words in [
        "10587/inet bypasses the milter unix:rspamd",
        "10588/inet bypasses the milter",
        "unix:quota",
        "mime_",
    ] {
        assert!(found.contains(words), "{words}: {found}");
    }
    // Neither a signer nor a check that customers never reach is missed.
    let signer = "smtpd_milters = inet:localhost:8891\n\
                  smtpd_recipient_restrictions = permit_sasl_authenticated, check_policy_service unix:greylist";
    assert_eq!(problems(signer, SMTP, &format!("{both}; {remove_checks}")).await, "");
}

#[tokio::test]
#[ignore = "system, ci: needs Postfix"]
async fn the_submission_ports_own_checks_are_preserved() {
    for (own, lost) in [("body_checks", "body_checks"), ("header_checks", "mime_header_checks")] {
        let master = format!(
            "submission inet n - n - - smtpd -o cleanup_service_name=own\n\
             own unix n - n - 0 cleanup -o {{ {own} = regexp:{{ {{/evil/ REJECT}} }} }}"
        );
        let both = "add submission; add connector";
        assert_eq!(problems("", &master, both).await, "");
        let lose = format!("{both}; postconf -P fairpost-connector-cleanup/unix/{lost}= 2> /dev/null");
        assert!(problems("", &master, &lose).await.contains(lost));
    }
}

#[tokio::test]
#[ignore = "system, ci: needs Postfix"]
async fn filters_that_bypass_the_gateway_are_found() {
    let unguarded = "add submission; add connector; postconf -P 10587/inet/smtpd_end_of_data_restrictions= \
                     10588/inet/smtpd_end_of_data_restrictions= 2> /dev/null";
    assert_eq!(problems("", SMTP, unguarded).await, "");
    let (main, both) =
        ("smtpd_client_restrictions = check_client_access static:OK", "add submission; add connector");
    assert_eq!(problems(main, SMTP, both).await, "");
    assert_eq!(problems(main, SMTP, unguarded).await.matches("FILTER action in your").count(), 2);
    let main = "body_checks = regexp:$config_directory/checks";
    for (rule, count) in
        [("/a/ filter scan:", 2), ("# /a/ FILTER scan:", 0), ("/a/ REJECT our filter says no", 0)]
    {
        let found = problems(main, SMTP, &format!("echo '{rule}' > $MAIL_CONFIG/checks; {both}")).await;
        assert_eq!(found.matches("FILTER action in regexp:").count(), count, "{found}");
    }
    assert!(problems("header_checks = regexp:{ {/a/ FILTER scan:} }", SMTP, both).await.contains("FILTER"));
    let late = "smtpd_end_of_data_restrictions = check_policy_service unix:quota";
    assert_eq!(problems(&format!("{late}\nsmtpd_proxy_filter = 127.0.0.1:10024"), SMTP, both).await, "");
    let appended = "add submission; postconf \"$(postconf fairpost_submission_smtpd_end_of_data_restrictions), \
                    check_policy_service unix:new\"";
    assert!(problems(late, SMTP, appended).await.contains("FILTER action in your"));
    let proxied =
        format!("{SMTP} -o smtpd_proxy_filter=127.0.0.1:10024\n127.0.0.1:10035 inet n - n - - smtpd");
    let behind = "if add inbound 2> /dev/null; then exit 1; fi; add inbound 127.0.0.1:10035/inet";
    assert_eq!(problems("", &proxied, behind).await, "");
    let both = "add inbound; postconf -P smtp/inet/smtpd_proxy_filter=127.0.0.1:10024";
    assert!(problems("", SMTP, both).await.contains("never reaches the gateway"));
}

#[tokio::test]
#[ignore = "system, ci: needs Postfix"]
async fn an_unused_login_map_is_reported() {
    let map = "smtpd_sender_login_maps=hash:/etc/postfix/logins";
    let submission = format!("submission inet n - n - - smtpd -o {map}");
    let with_rules = |rules: &str| {
        format!(
            "add submission; cd $MAIL_CONFIG; cp {}/../../ops/postfix/fairpost-senders.regexp .; 
             echo '{rules}' >> fairpost-senders.regexp
             postconf -P 10587/inet/smtpd_sender_login_maps=regexp:$PWD/fairpost-senders.regexp",
            env!("CARGO_MANIFEST_DIR")
        )
    };
    for (main, master) in [(map, SMTP), ("", &*submission)] {
        assert!(
            problems(main, master, &with_rules("")).await.contains("does not use hash:/etc/postfix/logins")
        );
        assert_eq!(problems(main, master, &with_rules("/^carl@example.org$/ carl")).await, "");
        assert_eq!(
            problems(main, master, &format!("add submission; postconf -P 10587/inet/{map}")).await,
            ""
        );
    }
}
