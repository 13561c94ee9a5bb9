//! Tests that Rust and SQL agree on a mail's state, and on the names of its tasks.

use fairpost::Span;

use crate::model::mail_state::{HAS_VERDICT, IS_UNDECIDABLE, LACKS_VERDICT};
use crate::model::{Attempt, Mail, MailAction, Stage, TaskKind};
use crate::testing::Provider;

#[tokio::test]
async fn predicates_agree_with_their_sql() {
    let (_provider, gateway) = Provider::with_gateway().await;
    let id = gateway.send_to_ben("Lease").await.id;
    let pool = gateway.store.database().pool();
    let mut invitable = Vec::new();
    for (stage, flags) in Stage::ALL.into_iter().flat_map(|stage| (0..8).map(move |flags| (stage, flags))) {
        sqlx::query(
            "UPDATE mails SET stage = $1, decided = $2, undecidable = $3, bounce = NULLIF($4, ''), link_disabled = $5",
        )
        .bind(stage.name())
        .bind(stage.is_end().then_some(1_i64))
        .bind((flags & 1 > 0).then_some(1_i64))
        .bind(if flags & 2 > 0 { "550 no" } else { "" })
        .bind(i64::from(flags & 4 > 0))
        .execute(&*pool)
        .await
        .unwrap();
        let mail = gateway.store.expect_mail(&id).await;
        for now in [mail.created, mail.expires, mail.expires.plus(Span::from_millis(1))] {
            let time = now.millis().to_string();
            for (expected, condition) in [
                (stage.is_end(), HAS_VERDICT),
                (!stage.is_end(), LACKS_VERDICT),
                (mail.undecidable_since().is_some(), IS_UNDECIDABLE),
                (mail.is_open(), &Mail::is_open_sql()),
                (mail.is_answerable(now), &Mail::is_answerable_sql(&time)),
                (mail.awaits_recipient(), &Mail::awaits_recipient_sql()),
                (mail.may_invite(now), &Mail::may_invite_sql(&time)),
            ] {
                let query = format!("SELECT 1 FROM mails WHERE {condition}");
                let found =
                    sqlx::query(sqlx::AssertSqlSafe(query.as_str())).fetch_optional(&*pool).await.unwrap();
                assert_eq!(found.is_some(), expected, "{condition}: {mail:?}");
            }
            invitable.extend(mail.may_invite(now).then_some((stage, flags)));
        }
    }
    assert_eq!(invitable, [(Stage::Sealed, 0), (Stage::Sent, 0)]);
}

#[tokio::test]
async fn task_names_agree_with_their_sql() {
    let (_provider, gateway) = Provider::with_gateway().await;
    let id = gateway.send_to_ben("Lease").await.id;
    let attempt = Attempt { number: 12, is_link_only: true };
    let retry = MailAction::Retry { attempt }.on(&id);
    gateway.store.make_due_now(&retry).await.unwrap();
    for (query, expected) in [
        (TaskKind::Deliver.mails_sql(), id.to_string()),
        (TaskKind::Retry.mails_sql(), id.to_string()),
        (
            format!("SELECT {} FROM mails", TaskKind::Retry.name_sql(&["id", &format!("'{attempt}'")])),
            retry.name(),
        ),
        (
            format!(
                "SELECT {} FROM tasks WHERE name LIKE '{}'",
                TaskKind::Retry.parts_sql(),
                TaskKind::Retry.pattern(&id)
            ),
            format!("{id}:{attempt}"),
        ),
    ] {
        let found: Vec<String> = sqlx::query_scalar(sqlx::AssertSqlSafe(query.as_str()))
            .fetch_all(&*gateway.store.database().pool())
            .await
            .unwrap();
        assert_eq!(found, [expected], "{query}");
    }
}
