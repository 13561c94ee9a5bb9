use fairpost::Timestamp;

use super::fixture::{ANNA, BEN, Browser, Page, PortalGateway, address};
use crate::model::{DeliveryReport, Exchange, MailAction, MailId, Stage};

/// 1 January 2026, 23:30 UTC, which is the next day in Rome.
const START: u64 = 1_767_310_200;
const COUNT: u64 = 103;

fn numbers(page: &Page) -> Vec<u64> {
    page.text
        .split("Letter ")
        .skip(1)
        .map(|rest| rest.split(['<', ',']).next().unwrap().parse().unwrap())
        .collect()
}

async fn numbers_on_all_pages(user: &Browser) -> Vec<u64> {
    let mut page = user.get("/").await;
    let mut listed = numbers(&page);
    while page.text.contains("rel=\"next\"") {
        page = user.get(page.between("rel=\"next\" href=\"", "\"")).await;
        listed.extend(numbers(&page));
    }
    listed
}

#[tokio::test]
async fn the_list_pages_filters_and_puts_problems_first() {
    let portal = PortalGateway::open("provider.time_zone = 'Europe/Rome'").await;
    let (anna, store) = (portal.log_in(ANNA).await, &portal.gateway.store);
    let mut mail = crate::testing::send(&portal.gateway, "carla@example.org", BEN, "Of a colleague").await;
    for number in 0..COUNT {
        let text = number.to_string();
        (mail.id, mail.exchange, mail.fingerprint) = (MailId::new(&text), Exchange::new(&text), text);
        (mail.sender, mail.recipient) =
            (address("Anna@example.org"), address(&format!("to{number}@example.net")));
        (mail.subject, mail.options.reference) =
            (format!("Letter {number}"), Some(format!("case {}", number / 2)));
        mail.created = Timestamp::from_seconds(START + number * 86_400).unwrap();
        store.add_mail(&mail, &[]).await.unwrap();
    }
    for id in ["3", "4"] {
        store
            .add_report(&MailId::new(id), &DeliveryReport::Delayed("451 mailbox busy".to_owned()), None)
            .await
            .unwrap();
    }
    for (id, stage) in [("1", Stage::Expired), ("4", Stage::Accepted)] {
        store.set_stage(MailAction::Follow.on(&MailId::new(id)), stage).await;
    }
    assert_eq!(numbers(&anna.get("/").await)[..3], [3, 1, COUNT - 1]);
    for (query, expected) in [
        ("to=TO7@example.net", &[7][..]),
        ("to=O10", &[102, 101, 100, 10]),
        ("to=%25", &[]),
        ("reference=case+3", &[7, 6]),
        ("since=2026-01-03&until=2026-01-04", &[2, 1]),
        ("status=accepted", &[4]),
        ("status=attention", &[3, 1]),
    ] {
        for path in ["/", "/export.csv", "/certificates.zip"] {
            assert_eq!(
                numbers(anna.get(&format!("{path}?{query}")).await.expect(200, "")),
                expected,
                "{path}?{query}"
            );
        }
    }
    assert_eq!(numbers_on_all_pages(&anna).await.len() as u64, COUNT, "no mail is listed twice");
    anna.get("/export.csv").await.expect(200, "Letter 3,case 1,Check delivery,");
    anna.get("/?since=yesterday").await.expect(422, "valid date");
    anna.post("/mails/3/dismiss", &[]).await.expect(200, "451 mailbox busy");
    anna.post("/mails/1/dismiss", &[]).await;

    let listed = numbers_on_all_pages(&anna).await;
    assert_eq!(listed, (0..COUNT).rev().collect::<Vec<_>>());
    for path in ["/export.csv", "/export.csv?reference=CASE", "/certificates.zip"] {
        assert_eq!(numbers(&anna.get(path).await), listed);
    }
}
