//! Tests that an attacker with all files of one gateway can forge a valid proof, but not a confirmed one.

use std::io::Cursor;

use fairpost::ca::{Ca, Role};
use fairpost::client::ContentDisclosure;
use fairpost::internal::authentication::{Authentication, Method};
use fairpost::internal::confirmation::Confirmation;
use fairpost::internal::identification::Parties;
use fairpost::seal::{self, Addressee};
use fairpost::{Address, Identity, Protocol, SealedMail, Verdict};

use super::providers::{Providers, SENDER, TOKEN};

fn generate_identity(address: &str) -> Identity {
    Identity::generate(Address::parse(address).unwrap())
}

fn certify(mut identity: Identity, ca: &str, role: Role<'_>) -> Identity {
    let (ca, now) = (Ca::new(ca.as_ref()), fairpost::now());
    identity
        .install(&ca.issue(identity.address(), &identity.verifying_key(), role, 30, now).unwrap(), now)
        .unwrap();
    identity
}

fn seal(providers: &Providers, sender: &Identity, to: Addressee<'_>) -> SealedMail {
    let (options, mut sealed) =
        (seal::Options { protocol: Protocol::Cmp1, ..Default::default() }, Vec::new());
    let (trust, mail) = (&providers.cluster.trust, Cursor::new(b"Subject: Never sent\r\n\r\n"));
    seal::seal_with_opening(sender, to, trust, options, mail, &mut sealed, std::io::sink()).unwrap();
    SealedMail::read(sealed.as_slice()).unwrap()
}

/// Has the cluster accept a forged mail, and returns whether the proof counts as confirmed. Each role is an address and
/// a CA's directory.
async fn forgery_is_confirmed(
    providers: &Providers,
    [sender, recipient, confirmer]: [&(String, String); 3],
    names_key: bool,
) -> bool {
    let (sender, key) =
        (certify(generate_identity(&sender.0), &sender.1, Role::User), generate_identity(&recipient.0));
    let to = if names_key {
        Addressee::Key(key.address(), key.key_id())
    } else {
        Addressee::Address(key.address())
    };
    let mail = seal(providers, &sender, to);
    let statement = Confirmation::new(mail.nro(), Verdict::Released, fairpost::now());
    let confirmation =
        certify(generate_identity(&confirmer.0), &confirmer.1, Role::Confirmer).sign(statement).unwrap();
    let login = Authentication::new(Method::EmailCode);
    let recipient = certify(key, &recipient.1, Role::Recipient(&login, Some(confirmation.bytes())));
    let client = providers.cluster.client(0).unwrap();
    Box::pin(client.redeem(&recipient, &mail)).await.unwrap();
    let (proof, _) = Box::pin(client.proof(&recipient, &mail, ContentDisclosure::Content)).await.unwrap();
    Parties::of_proof(&proof).unwrap().confirmation.unwrap().is_ok()
}

pub(super) async fn neither_gateway_suffices(providers: &Providers) {
    let roles_of = |name: &str, domain: &str| {
        [
            (domain, "ca"),
            ("example.net", "recipient-ca"),
            ("new.example", "next-ca"),
            ("other.example", "next-recipient-ca"),
        ]
        .map(|(domain, ca)| (format!("victim@{domain}"), providers.path(&format!("{name}/{ca}"))))
    };
    let (first, second) = (roles_of("first", "example.org"), roles_of("second", "example.com"));
    for own_roles in [&first, &second] {
        for roles in (0..64_usize).map(|choice| [0, 1, 2].map(|role| &own_roles[(choice >> (2 * role)) & 3]))
        {
            assert!(!forgery_is_confirmed(providers, roles, true).await, "{roles:?}");
        }
    }
    // The second provider gets hold of a real mail that any certificate for its recipient can accept.
    assert!(!forgery_is_confirmed(providers, [&first[0], &second[1], &second[0]], false).await);
    assert!(
        forgery_is_confirmed(providers, [&first[0], &first[1], &second[0]], true).await,
        "both providers together can forge a confirmation"
    );
    assert!(
        forgery_is_confirmed(providers, [&first[2], &first[3], &second[2]], true).await,
        "they can with their new CAs too"
    );
}

/// The bearer token lets the first provider request a limited number of confirmation mails, and nothing else.
pub(super) async fn requests_are_guarded(providers: &Providers) {
    let (sender, victim) = (
        certify(generate_identity(SENDER), &providers.path("first/ca"), Role::User),
        generate_identity("victim@example.net"),
    );
    let nro =
        || seal(providers, &sender, Addressee::Key(victim.address(), victim.key_id())).nro().bytes().to_vec();
    let mut forged = nro();
    *forged.last_mut().unwrap() ^= 1;
    for (token, body, status) in
        [("wrong", nro(), 401), (TOKEN, forged, 422), (TOKEN, vec![0; 30_000], 413), (TOKEN, vec![], 204)]
    {
        assert_eq!(providers.request_confirmation(token, &body).0, status);
    }
    let customer =
        certify(generate_identity("office@example.com"), &providers.path("first/next-ca"), Role::User);
    for (from, to) in [(&customer, &victim), (&sender, &customer)] {
        let mail = seal(providers, from, Addressee::Key(to.address(), to.key_id()));
        assert_eq!(providers.request_confirmation(TOKEN, mail.nro().bytes()).0, 409);
    }
    for count in 1..=21 {
        assert_eq!(
            providers.request_confirmation(TOKEN, &nro()),
            (if count <= 20 { 202 } else { 429 }, vec![])
        );
    }
}
