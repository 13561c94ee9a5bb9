use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::{Classification, classify};

const BEN: &str = "ben@example.net";
const DAEMON: &str = "MAILER-DAEMON@mx.example.net";
const UNKNOWN_USER: &str = "Action: failed\nStatus: 5.1.1\nDiagnostic-Code: smtp; 550 no such user";

fn plain(from: &str, subject: &str, text: &str) -> String {
    format!("From: {from}\nTo: bounce+1@certified.example.org\nSubject: {subject}\n\n{text}\n")
}

fn dsn(fields: &str) -> String {
    format!(
        "From: {DAEMON}\nSubject: Report\nContent-Type: multipart/report; report-type=delivery-status;\n\
         \tboundary=B\n\n\
         --B\nContent-Type: text/plain\n\nAbout your mail.\n\n\
         --B\nContent-Type: message/delivery-status\n\nReporting-MTA: dns; mx.example.net\n\n{fields}\n\n\
         --B\nContent-Type: message/rfc822\n\nSubject: Certified mail\n\nORIGINAL\n--B--\n"
    )
}

fn failure_of(address: &str) -> String {
    dsn(&format!("Final-Recipient: {address}\n{UNKNOWN_USER}"))
}

/// Classifies with both kinds of line ending, which must agree.
fn report(mail: &str) -> Classification {
    let report = classify(mail.as_bytes(), BEN);
    assert_eq!(classify(mail.replace('\n', "\r\n").as_bytes(), BEN), report, "{mail}");
    report
}

fn failed(reason: &str) -> Classification {
    Classification::Failed(reason.to_owned())
}

fn branch(address: &str, reason: &str) -> Classification {
    Classification::BranchFailed { address: address.to_owned(), reason: reason.to_owned() }
}

#[test]
fn failure_quotes_the_unfolded_diagnostic() {
    let fields = "Final-Recipient: rfc822; ben@example.net\nAction: Failed (bad)\nStatus: 5.2.2\n\
                  Diagnostic-Code: smtp; 552-Quota exceeded;\n   the mailbox\n552 is full\nRemote-MTA: dns; mx";
    assert_eq!(report(&dsn(fields)), failed("552-Quota exceeded; the mailbox 552 is full"));
}

#[test]
fn action_decides_before_the_status_code() {
    for (fields, expected) in [
        ("Action: failed\nStatus: 4.2.2", failed("status 4.2.2")),
        ("Action: expired\nStatus: 5.4.7", failed("status 5.4.7")),
        ("Status: 5.1.1", failed("status 5.1.1")),
        ("\nAction: failed", failed("no reason was given")),
        ("Action: delayed\nStatus: 5.0.0", Classification::Delayed("status 5.0.0".to_owned())),
        ("Action: delivered", Classification::Success),
        ("Action: relayed", Classification::Success),
        ("Action: expanded", Classification::Success),
        ("Status: 4.4.1", Classification::Unknown),
        ("Action: pondered", Classification::Unknown),
    ] {
        assert_eq!(report(&dsn(&format!("Final-Recipient: rfc822; {BEN}\n{fields}"))), expected, "{fields}");
    }
}

#[test]
fn failed_attempt_with_retry_is_a_delay() {
    let mail = dsn("Final-Recipient: rfc822; ben@example.net\nAction: failed\nStatus: 4.4.1");
    let mail = mail.replace("About your mail.", "The server will keep trying.");
    assert_eq!(report(&mail), Classification::Delayed("status 4.4.1".to_owned()));
}

#[test]
fn recipient_is_recognised_in_every_notation() {
    for address in [
        "RFC822;<BEN@Example.NET>",
        "rfc822; @a.example,@b.example:ben@example.net",
        "rfc822; \"ben\"@example.net (Ben)",
        "rfc822; b+65n+40example.net",
        "utf-8; b\\x{65}n@example.net",
        "rfc822; ben",
        "rfc822; ben@localhost",
        "x-unix; |/usr/bin/procmail -a ben@host",
        "rfc822; /var/mail/ben\nOriginal-Recipient: rfc822; ben@example.net",
        "rfc822; ben@example.net\nOriginal-Recipient: rfc822; office@example.net",
    ] {
        assert_eq!(report(&failure_of(address)), failed("550 no such user"), "{address}");
    }
    let subaddress = failure_of("rfc822; ben+2b@example.net");
    assert_eq!(classify(subaddress.as_bytes(), "Ben+2B@example.net"), failed("550 no such user"));
}

#[test]
fn failure_of_another_address_is_a_branch() {
    for (field, address) in [
        ("rfc822; gone@example.net\nOriginal-Recipient: rfc822; ben@example.net", "gone@example.net"),
        ("rfc822; ben@example.com", "ben@example.com"),
        ("rfc822; ruben@example.net", "ruben@example.net"),
        ("rfc822; gone", "gone"),
        ("rfc822; |archive\nOriginal-Recipient: rfc822; list@example.net", "list@example.net"),
    ] {
        assert_eq!(report(&failure_of(field)), branch(address, "550 no such user"), "{field}");
    }
}

#[test]
fn each_recipient_keeps_its_own_outcome() {
    let other = format!("Final-Recipient: rfc822; gone@example.net\n{UNKNOWN_USER}");
    for gap in ["\n", "\n\n"] {
        let with = |action| dsn(&format!("{other}{gap}Final-Recipient: rfc822; {BEN}\nAction: {action}"));
        assert_eq!(report(&with("delayed")), branch("gone@example.net", "550 no such user"));
        assert_eq!(report(&with("failed\nStatus: 5.2.2")), failed("status 5.2.2"));
    }
}

#[test]
fn damaged_mime_is_still_read() {
    let intact = failure_of(BEN);
    let fields = format!("Final-Recipient: rfc822; {BEN}\n{UNKNOWN_USER}");
    let encoded = format!("Content-Transfer-Encoding: base64\n\n{}", STANDARD.encode(&fields));
    for mail in [
        intact.replace("boundary=B", "boundary=other"),
        intact.replace("multipart/report", "text/plain"),
        intact.replace("message/delivery-status", "text/plain"),
        intact.replace("message/delivery-status", "message/global-delivery-status"),
        intact.replace(&format!("\nReporting-MTA: dns; mx.example.net\n\n{fields}"), &encoded),
        intact.split("\n\n--B\nContent-Type: message/rfc822").next().unwrap().to_owned(),
        plain(DAEMON, "Report", &fields),
    ] {
        assert_eq!(report(&mail), failed("550 no such user"), "{mail}");
    }
}

#[test]
fn free_text_failures_give_their_reason() {
    for (subject, text, reason) in [
        (
            "failure notice",
            "I have given up.\n\n<ben@example.net>:\nNo mailbox. (#5.1.1)",
            "No mailbox. (#5.1.1)",
        ),
        (
            "Notice",
            "Your mail was not\ndelivered to\n\n ben@example.net\n\nbecause:\n\n Disk full",
            "because: Disk full",
        ),
        (
            "Notice",
            "This is a permanent error.\n\nben@example.net\n 451 try again later",
            "451 try again later",
        ),
        ("Undeliverable: Certified mail", "No account for ben@example.net", "No account for ben@example.net"),
        (
            "Hinweis",
            "Die Nachricht konnte nicht zugestellt werden.",
            "Die Nachricht konnte nicht zugestellt werden.",
        ),
        ("Tilkynning", "Villa:\n550-5.7.1 Hafnað\n550 5.7.1 Bless", "550-5.7.1 Hafnað 550 5.7.1 Bless"),
        ("Returned mail: no route", "", "Returned mail: no route"),
    ] {
        for from in [DAEMON, "Mail Delivery System <>"] {
            assert_eq!(report(&plain(from, subject, text)), failed(reason), "{text}");
        }
    }
}

#[test]
fn free_text_is_decoded_before_matching() {
    let mail = |media: &str, body: &[u8]| {
        let header = format!("From: {DAEMON}\nContent-Type: {media}\nContent-Transfer-Encoding: base64\n\n");
        report(&(header + &STANDARD.encode(body)))
    };
    let russian = b"\xed\xe5 \xe4\xee\xf1\xf2\xe0\xe2\xeb\xe5\xed\xee";
    assert_eq!(mail("text/plain; charset=windows-1251", russian), failed("не доставлено"));
    assert_eq!(mail("text/plain; charset=gb2312", b"\xcd\xb6\xb5\xdd\xca\xa7\xb0\xdc"), failed("投递失败"));
    assert_eq!(mail("text/html", b"<p>Delivery <b>failed</b></p>"), failed("Delivery failed"));
}

#[test]
fn free_text_names_the_failed_branch() {
    for text in [
        "These addresses failed:\n\n  gone@example.net\n    (generated from ben@example.net)\n    550 unknown",
        "<gone@example.net> (expanded from\n  <ben@example.net>):\n550 unknown",
        "Your mail\n To: ben@example.net\ndid not reach gone@example.net.\n550 unknown",
        "Your mail to ben@example.net was forwarded, and failed for:\n* gone@example.net\n550 unknown",
    ] {
        assert_eq!(report(&plain(DAEMON, "Undeliverable", text)), branch("gone@example.net", "550 unknown"));
    }
    let listed = plain(DAEMON, "Notice\nX-Failed-Recipients: gone@example.net", "550 unknown");
    assert_eq!(report(&listed), branch("gone@example.net", "550 unknown"));
    let bystanders = "Mail from <anna@example.org> was refused. Contact help@example.net.\n\n550 unknown";
    assert_eq!(report(&plain(DAEMON, "Undeliverable", bystanders)), failed("550 unknown"));
}

#[test]
fn free_text_warnings_are_delays() {
    for (subject, text) in [
        ("Warning: could not send message", "It could not be delivered for 4 hours."),
        ("Undelivered mail", "It could not be delivered. You do not\nneed to resend it."),
        ("Notice", "The server will retry. You will be told if delivery fails permanently."),
        ("Hinweis", "Die Nachricht konnte noch nicht zugestellt werden."),
    ] {
        let mail = plain(DAEMON, subject, &format!("{text}\n\n452 mailbox full"));
        assert_eq!(report(&mail), Classification::Delayed("452 mailbox full".to_owned()), "{text}");
    }
}

#[test]
fn doubtful_reports_are_unknown() {
    for (from, subject, text) in [
        (DAEMON, "Undelivered mail", "It could not be delivered.\n451 greylisted"),
        (DAEMON, "Notice", "It could not be delivered in the last 4 hours."),
        (DAEMON, "Notice", "It was not delivered, and is in quarantine."),
        (DAEMON, "Notice", "This is a permanent error. This is a warning only."),
        (DAEMON, "Notice", "We removed an attachment of 550 KB."),
        (DAEMON, "Notice", "We scanned \"Parcel not delivered\".\nSubject: Parcel not delivered"),
        ("postmaster@example.net", "A question", "Why was my parcel not delivered?"),
        ("carl@example.net", "Undeliverable", "Your mail could not be delivered."),
    ] {
        assert_eq!(report(&plain(from, subject, text)), Classification::Unknown, "{text}");
    }
}

#[test]
fn returned_original_never_counts() {
    let bounce = failure_of(BEN);
    let undecided = dsn("Final-Recipient: rfc822; ben@example.net");
    let original = format!("This is a permanent error.\n\n{}", bounce.replace("--B", "--C"));
    for mail in [
        undecided.replace("ORIGINAL", &original),
        undecided.replace("ORIGINAL", &original).replace("boundary=B", "boundary=other"),
        undecided.replace("About your mail.", "").replace("ORIGINAL", "--B\n\nThis is a permanent error."),
        plain(DAEMON, "Notice", &format!("----- Original message -----\n{original}")),
        plain(DAEMON, "Notice", &format!("Hello\n\nReceived: by mx\n{original}")),
        plain(DAEMON, "Notice", "> This is a permanent error."),
    ] {
        assert_eq!(report(&mail), Classification::Unknown, "{mail}");
    }
}

#[test]
fn replies_about_bounces_are_no_failures() {
    let quoted =
        format!("Undeliverable. This is a permanent error.\n\nFinal-Recipient: {BEN}\n{UNKNOWN_USER}");
    for (from, subject) in [
        (BEN, "Undeliverable: Certified mail"),
        ("Mail Delivery Ltd <ben@example.net>", "Our answer"),
        ("carl@example.net", "Look at this"),
        ("postmaster@example.net", "Re: Undeliverable"),
        ("noreply@example.net", "Ticket 7: could not be delivered"),
        (DAEMON, "Automatic reply: Certified mail"),
        (DAEMON, "Notice\nX-Autoreply: yes"),
    ] {
        assert_eq!(report(&plain(from, subject, &quoted)), Classification::AutoReply, "{from} {subject}");
    }
    let attached = format!(
        "From: carl@example.net\nSubject: Look\nContent-Type: multipart/mixed; boundary=X\n\n\
         --X\nContent-Type: message/rfc822\n\n{}\n--X--\n",
        failure_of(BEN)
    );
    assert_eq!(report(&attached), Classification::AutoReply);
}

#[test]
fn other_report_types_are_no_failures() {
    let of_type = |kind| failure_of(BEN).replace("delivery-status", kind);
    assert_eq!(report(&of_type("disposition-notification")), Classification::Success);
    assert_eq!(report(&of_type("feedback-report")), Classification::Success);
    let complaint = "From: abuse@example.net\nSubject: FW: Certified mail\n\
                     Content-Type: multipart/report; report-type=feedback-report; boundary=X\n\n\
                     --X\n\nThis is an email abuse report.\n\
                     --X\nContent-Type: message/feedback-report\n\nFeedback-Type: abuse\n--X--\n";
    assert_eq!(report(complaint), Classification::Success);
    let rejected =
        of_type("disposition-notification").replace("About your mail", "It was automatically rejected");
    assert_eq!(report(&rejected), Classification::Unknown);
    assert_eq!(report(&plain(DAEMON, "Notice", "It was successfully delivered.")), Classification::Success);
}

#[test]
fn reason_is_one_short_printable_line() {
    let fields = format!(
        "Final-Recipient: {BEN}\nAction: failed\nDiagnostic-Code: a\u{1b}b\u{202e}c {}",
        "é".repeat(600)
    );
    assert_eq!(report(&dsn(&fields)), failed(&format!("a b c {}", "é".repeat(494))));
}

#[test]
fn truncated_delay_never_becomes_a_failure() {
    let mail = dsn("Final-Recipient: rfc822; bén@example.net\nStatus: 4.2.2\nAction: delayed");
    for end in 0..=mail.len() {
        let report = classify(&mail.as_bytes()[..end], BEN);
        assert!(!matches!(report, Classification::Failed(_) | Classification::BranchFailed { .. }), "{end}");
    }
}

#[test]
fn deep_nesting_does_not_overflow_the_stack() {
    for level in ["Content-Type: message/rfc822\n\n", "Content-Type: multipart/mixed; boundary=B\n\n--B\n"] {
        let mail = format!("From: {DAEMON}\n{}", level.repeat(20_000));
        assert_eq!(classify(mail.as_bytes(), BEN), Classification::Unknown);
    }
}

#[test]
fn refusals_are_sorted_by_their_remedy() {
    use super::Cause::{self, Address, Filter, MailboxFull, Provider, Size};
    for (reply, cause) in [
        ("530 5.7.0 Authentication required", Provider),
        ("550-5.7.26 This mail has been blocked", Provider),
        ("554 5.7.1 Service unavailable; Client host [192.0.2.5] blocked using list.example", Provider),
        ("message size 11200000 exceeds size limit 10240000 of server mx.example.net", Size),
        ("552 Nachricht abgelehnt", Size),
        ("552-5.7.0 This message was blocked: potential security issue", Filter),
        ("550 Executable attachments are not accepted", Filter),
        ("550 5.7.133 RESOLVER.RST.SenderNotAuthenticatedForGroup; authentication required", Filter),
        ("552 Quota exceeded", MailboxFull),
        ("550 5.7.1 User unknown", Address),
        ("550 <spam@dkim.example>: gone, says content.example [5.7.8.9]", Address),
        ("550 5.4.1 Recipient address rejected: Access denied", Address),
    ] {
        assert_eq!(Cause::of(reply), cause, "{reply}");
    }
    let only_status = failure_of(BEN).replace("5.1.1", "5.3.4");
    assert_eq!(super::cause(only_status.as_bytes(), "550 Hafnað"), Size);
}
