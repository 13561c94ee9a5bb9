//! Tests of the order in which tasks are leased. They count tasks, and never time.

use std::collections::{BTreeMap, HashSet};

use fairpost::now;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use sqlx::Executor as _;

use crate::model::{Mail, MailAction, Stage, Task, TaskKind, TaskOutcome};
use crate::storage::store::Store;
use crate::storage::store::task_order::Capacity;
use crate::testing::{Provider, postgres, send};

const BULK: [&str; 7] = ["deliver", "post", "follow", "reissue", "report", "call-report", "withdraw"];

/// A mail of each customer, and an empty queue.
async fn store_with_mails(provider: &Provider, database: &str) -> (Store, [Mail; 2]) {
    let gateway = provider.gateway_with(database).await;
    let utility = send(&gateway, "bills@example.org", "ben@example.net", "Bill").await;
    let clinic = send(&gateway, "desk@example.com", "ida@example.net", "Result").await;
    sql(&gateway.store, "DELETE FROM tasks").await;
    (gateway.store.clone(), [utility, clinic])
}

async fn sql(store: &Store, statement: &str) -> u64 {
    store.database.pool().execute(sqlx::AssertSqlSafe(statement)).await.unwrap().rows_affected()
}

/// Adds tasks that have long been due.
async fn add_tasks(store: &Store, kind: &str, mail: &Mail, count: u32) {
    let insert = format!(
        "WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < {count}) \
         INSERT INTO tasks (name, due, tries) SELECT '{kind}:{}:{}' || n, 0, 0 FROM numbers",
        mail.id,
        rand::random::<u32>()
    );
    sql(store, &insert).await;
}

async fn lease(store: &Store, capacity: impl Into<Capacity>) -> Vec<Task> {
    let leased = store.lease_tasks(now(), capacity.into()).await.unwrap();
    sql(store, "DELETE FROM tasks WHERE class IS NULL AND due > 0 AND tries > 0").await;
    leased.into_iter().map(|leased| leased.task).collect()
}

async fn check_turns(database: &str, sizes: [u32; 2]) {
    let provider = Provider::new();
    let (store, [utility, clinic]) = store_with_mails(&provider, database).await;
    for size in sizes {
        add_tasks(&store, "deliver", &utility, size).await;
        let letter = MailAction::Deliver.on(&clinic.id);
        for _ in 0..2 {
            store.add_task_at(letter.clone(), now()).await.unwrap();
            assert!(lease(&store, 8).await.contains(&letter), "behind {size}");
            assert_eq!(lease(&store, 16).await.len(), 16, "a mailing alone gets all workers");
        }
    }
    let (throttled, mails_only) = (["example.org".to_owned()], Capacity { background: 0, ..8.into() });
    add_tasks(&store, "deliver", &clinic, 3).await;
    let leased = store.lease_except_throttled(now(), mails_only, &throttled).await.unwrap();
    assert!(leased.len() == 3 && leased.iter().all(|leased| leased.task.mail() == Some(&clinic.id)));
    for (domain, count) in [("example.org", 1), ("example.com", 0)] {
        assert_eq!(store.lease_mail_of(now(), domain).await.unwrap().len(), count);
    }
    for kind in BULK {
        add_tasks(&store, kind, &utility, 100).await;
    }
    let mail = || utility.id.clone();
    let notice = MailAction::Notify { stage: Stage::Accepted }.on(&mail());
    store.add_task_at(notice.clone(), now()).await.unwrap();
    store.poll_exchange_now(&utility.exchange).await.unwrap();
    store.make_due_now(&MailAction::Withdraw.on(&mail())).await.unwrap();
    let awaited =
        HashSet::from([notice.clone(), MailAction::Follow.on(&mail()), MailAction::Withdraw.on(&mail())]);
    let spare = Capacity { total: 8, bulk_mails: 0, background: 0 };
    assert_eq!(HashSet::from_iter(lease(&store, spare).await), awaited);
    store.add_task_at(notice.clone(), now()).await.unwrap();
    assert_eq!(lease(&store, 1).await, [notice]);
    assert_eq!(lease(&store, Capacity { bulk_mails: 2, ..spare }).await.len(), 2);
}

#[tokio::test]
async fn a_letter_overtakes_another_customers_mailing() {
    check_turns("", [500, 5000]).await;
}

#[tokio::test]
#[ignore = "system, ci: needs PostgreSQL"]
async fn customers_take_turns_on_postgresql() {
    let server = postgres::Server::start();
    check_turns(&format!("database = '{}'", server.address("postgres")), [5000, 50_000]).await;
}

#[tokio::test]
async fn random_floods_starve_no_lane() {
    let seed = std::env::var("FAIRPOST_SEED").map_or_else(|_| rand::random(), |seed| seed.parse().unwrap());
    let (provider, mut random) = (Provider::new(), StdRng::seed_from_u64(seed));
    let (store, mails) = store_with_mails(&provider, "").await;
    // For each lane, how many tasks it has, and the last round in which it was served or empty.
    let mut lanes = BTreeMap::<String, (u32, u32)>::new();
    for round in 0..150 {
        let kind = ["resend", "deliver", "report", "post", "follow", "reissue"].choose(&mut random).unwrap();
        let (mail, count) = (mails.choose(&mut random).unwrap(), *[1, 5, 100].choose(&mut random).unwrap());
        add_tasks(&store, kind, mail, count).await;
        lanes.entry(format!("{kind}:{}", mail.id)).or_insert((0, round)).0 += count;
        let (limit, due) = (random.random_range(8..=16), lanes.values().map(|lane| lane.0).sum::<u32>());
        let leased = lease(&store, limit).await;
        assert_eq!(leased.len() as u32, due.min(limit), "seed {seed}");
        for task in leased {
            let (_, lane) = lanes.iter_mut().find(|(name, _)| task.name().starts_with(*name)).unwrap();
            *lane = (lane.0 - 1, round);
        }
        lanes.retain(|_, lane| lane.0 > 0);
        assert!(lanes.values().all(|lane| round - lane.1 <= 25), "seed {seed}, round {round}: {lanes:?}");
    }
}

#[tokio::test]
async fn a_newer_versions_tasks_are_left_alone() {
    let provider = Provider::new();
    let (store, [mail, _]) = store_with_mails(&provider, "").await;
    add_tasks(&store, "print", &mail, 20).await;
    sql(&store, "UPDATE tasks SET class = 1, lane = '11example.org', turn = 0").await;
    add_tasks(&store, "print", &mail, 1100).await;
    let letter = MailAction::Deliver.on(&mail.id);
    store.add_task_at(letter.clone(), now()).await.unwrap();
    assert_eq!(store.take_tasks(now(), 8).await.unwrap().len(), 1);
    store.complete(&letter, &TaskOutcome::Done).await.unwrap();
    assert_eq!(sql(&store, "DELETE FROM tasks WHERE due = 0 AND tries = 0").await, 1120);
}

#[tokio::test]
async fn every_kind_of_task_is_leased() {
    let provider = Provider::new();
    let (store, [mail, _]) = store_with_mails(&provider, "").await;
    for kind in TaskKind::ALL {
        add_tasks(&store, kind.word(), &mail, 1).await;
    }
    store.take_tasks(now(), 64).await.unwrap();
    assert_eq!(sql(&store, "DELETE FROM tasks WHERE tries = 0").await, 0);
}
