//! Tests what `fairpost show` reports about a sealed mail before the recipient signs anything.

use std::io::Read as _;

use fairpost::identity::Identity;
use fairpost_fixtures::mock_cluster::with_certificate;
use fairpost_proto::ids::{Protocol, Span, Timestamp};
use fairpost_proto::{mail_sealing, sealed_mail_header};

use super::Workdir;

#[test]
fn show_warns_of_an_untrusted_sender() {
    let (dir, other) = (Workdir::new(), Workdir::new());
    dir.seal("cmp2");
    other.write("sealed.eml", &dir.read("sealed.eml"));
    let report = other.json(1, "show -o json --identity recipient.id sealed.eml");
    assert_eq!(report["opens_for_you"], false);

    // The same mail, signed with a certificate of another CA.
    let sender = Identity::load(&dir.folder.join("sender.id")).unwrap();
    let sender = with_certificate(sender, &other.folder.join("ca"), 30, fairpost::now());
    let mut mail = dir.read_sealed();
    let nro = sender.sign(mail.nro().payload().clone()).unwrap();
    let mut forged = Vec::new();
    mail_sealing::write_header(&sealed_mail_header::write_header(&nro), &mut forged).unwrap();
    let part = mail.part().unwrap();
    mail_sealing::read_header(&mut *part).unwrap();
    part.read_to_end(&mut forged).unwrap();
    dir.write("forged", &forged);
    let report = dir.json(4, "show -o json --cluster cluster.trust forged");
    assert_eq!(report["sender_vouched_for"], false);
}

#[test]
fn no_sender_is_blamed_for_a_clock_or_another_cluster() {
    let (dir, other) = (Workdir::new(), Workdir::new());
    let later = fairpost::now().plus(Span::from_seconds(3600));
    let options = fairpost::seal::Options { now: Some(later), ..Default::default() };
    dir.write("later", &dir.world.seal_with(options).1);
    dir.write("other", &other.world.seal(Protocol::Cmp2).1);
    for (name, reason, advice) in [
        ("later", "the mail is dated", "Check this machine's clock first"),
        ("other", "but this cluster is", "Use the trust file of the mail's cluster"),
    ] {
        let report = dir.json(1, &format!("show -o json --cluster cluster.trust {name}"));
        assert!(report["sender_vouched_for"].is_null(), "{report}");
        let table = dir.expect(1, &format!("show --cluster cluster.trust {name}"));
        let table = String::from_utf8(table).unwrap();
        assert!(table.contains("not checked: the mail is") && table.contains(reason), "{table}");
        for subcommand in ["show", "open", "refuse", "withdraw", "status", "watch", "proof"] {
            let line = format!("{subcommand} --identity recipient.id --cluster cluster.trust {name}");
            dir.expect_stderr(1, &line, advice);
        }
    }
}

#[test]
fn show_says_when_a_mail_opens_only_if_it_was_accepted_before() {
    let dir = Workdir::new();
    dir.write_expired_identity("ended.id");
    dir.seal("cmp2");
    let earlier = Timestamp::from_seconds(fairpost::now().seconds() - 60).unwrap();
    let options =
        fairpost::seal::Options { now: Some(earlier), lifetime: Span::from_seconds(1), ..Default::default() };
    dir.write("expired", &dir.world.seal_with(options).1);
    for (line, reason) in [
        ("--identity recipient.id expired", "the deadline has passed"),
        ("--identity ended.id sealed.eml", "your certificate expired"),
    ] {
        assert!(dir.json(0, &format!("show -o json {line}"))["opens_for_you"].is_null(), "{line}");
        let table = String::from_utf8(dir.expect(0, &format!("show {line}"))).unwrap();
        assert!(table.contains(&format!("only if you have accepted it already: {reason}")), "{table}");
    }
}

#[test]
fn a_mail_opens_for_its_recipient_alone() {
    let dir = Workdir::new();
    dir.expect(0, "identity new carol@example.org --out carol.id");
    for protocol in ["cmp1", "cmp2"] {
        dir.seal(protocol);
        for (user, code) in [("recipient", 0), ("sender", 1), ("carol", 1)] {
            let report = dir.json(code, &format!("show -o json --identity {user}.id sealed.eml"));
            assert_eq!(report["opens_for_you"], code == 0, "{protocol} {user}");
        }
    }
    dir.expect(0, "identity new recipient@example.org --out anew.id --ca ca");
    let stderr = String::from_utf8(dir.run("show --identity anew.id sealed.eml").stderr).unwrap();
    assert!(stderr.contains("for another key of yours"), "{stderr}");
}
