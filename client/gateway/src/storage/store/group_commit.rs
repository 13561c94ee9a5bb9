//! Group commit for SQLite: concurrent changes share one transaction and one sync.
//!
//! # Guarantees
//!
//! - A change is atomic, and one that fails undoes no other (test `a_change_that_fails_undoes_no_other`).
//! - A caller gets its result only once the change is synced.
//! - A change is made even if nobody waits for it any more.

use futures::future::BoxFuture;
use sqlx::{Acquire as _, AnyConnection, AnyPool};
use tokio::sync::{mpsc, oneshot};

/// The maximum number of changes per commit, since the first one waits for all the others.
const MAX_BATCH_SIZE: usize = 64;

/// A handle to the single writer task. A clone is cheap; the task ends when the last one is dropped.
#[derive(Clone)]
pub(super) struct GroupCommit {
    queue: mpsc::UnboundedSender<Box<dyn Change>>,
}

impl GroupCommit {
    /// Spawns the writer task, which uses this pool's connection.
    pub(super) fn new(pool: AnyPool) -> Self {
        let (queue, receiver) = mpsc::unbounded_channel();
        tokio::spawn(run_writer(pool, receiver));
        Self { queue }
    }

    /// Applies a change, and returns its result once it is synced.
    pub(super) async fn submit<T: Send + 'static>(
        &self,
        change: impl for<'c> FnOnce(&'c mut AnyConnection) -> BoxFuture<'c, sqlx::Result<T>> + Send + 'static,
    ) -> sqlx::Result<T> {
        let (result_sender, result_receiver) = oneshot::channel();
        let pending_change = PendingChange { change: Some(change), result: None, result_sender };
        self.queue.send(Box::new(pending_change)).map_err(|_| sqlx::Error::WorkerCrashed)?;
        result_receiver.await.map_err(|_| sqlx::Error::WorkerCrashed)?
    }
}

/// Applies changes until all handles are dropped.
async fn run_writer(pool: AnyPool, mut queue: mpsc::UnboundedReceiver<Box<dyn Change>>) {
    let mut changes = Vec::new();
    while queue.recv_many(&mut changes, MAX_BATCH_SIZE).await > 0 {
        let commit_result = commit(&pool, &mut changes).await;
        for change in changes.drain(..) {
            change.send_result(commit_result.as_ref().err());
        }
    }
}

async fn commit(pool: &AnyPool, changes: &mut [Box<dyn Change>]) -> sqlx::Result<()> {
    let mut connection = pool.acquire().await?;
    let commit_result = commit_on(&mut connection, changes).await;
    if commit_result.is_err() {
        // On a full disk or an I/O error SQLite rolls back by itself, and sqlx would count the transaction as open.
        drop(connection.close().await);
    }
    commit_result
}

async fn commit_on(connection: &mut AnyConnection, changes: &mut [Box<dyn Change>]) -> sqlx::Result<()> {
    let mut transaction = sqlx::Connection::begin_with(connection, BEGIN_IMMEDIATE).await?;
    if let [only_change] = changes {
        let is_applied = only_change.apply(&mut transaction).await;
        return if is_applied { transaction.commit().await } else { transaction.rollback().await };
    }
    for change in changes {
        // A transaction within another is a savepoint.
        let mut savepoint = transaction.begin().await?;
        if change.apply(&mut savepoint).await {
            savepoint.commit().await?
        } else {
            savepoint.rollback().await?
        }
    }
    transaction.commit().await
}

/// Begins a transaction that takes the write lock at once. Otherwise two transactions that have both read would
/// deadlock when they write.
pub(super) const BEGIN_IMMEDIATE: &str = "BEGIN IMMEDIATE";

/// A queued change, with the channel to its caller.
trait Change: Send {
    /// Applies the change. Returns `false` if it failed and must be rolled back.
    fn apply<'c>(&'c mut self, connection: &'c mut AnyConnection) -> BoxFuture<'c, bool>;

    /// Sends the result to the caller. `error` is set if the whole transaction failed.
    fn send_result(self: Box<Self>, error: Option<&sqlx::Error>);
}

struct PendingChange<F, T> {
    change: Option<F>,
    result: Option<sqlx::Result<T>>,
    result_sender: oneshot::Sender<sqlx::Result<T>>,
}

impl<F, T> Change for PendingChange<F, T>
where
    F: for<'c> FnOnce(&'c mut AnyConnection) -> BoxFuture<'c, sqlx::Result<T>> + Send,
    T: Send,
{
    fn apply<'c>(&'c mut self, connection: &'c mut AnyConnection) -> BoxFuture<'c, bool> {
        Box::pin(async move {
            if let Some(change) = self.change.take() {
                self.result = Some(change(connection).await);
            }
            matches!(self.result, Some(Ok(_)))
        })
    }

    fn send_result(self: Box<Self>, error: Option<&sqlx::Error>) {
        let Self { result, result_sender, .. } = *self;
        let response = match (result, error) {
            (Some(Err(change_error)), _) => Err(change_error),
            // `sqlx::Error` can't be cloned, so each caller in the batch gets its text.
            (_, Some(error)) => {
                Err(sqlx::Error::Protocol(format!("the database transaction was not committed: {error}")))
            }
            (result, None) => result.unwrap_or(Err(sqlx::Error::WorkerCrashed)),
        };
        // The caller may have stopped waiting.
        let _ = result_sender.send(response);
    }
}

#[cfg(test)]
mod tests {
    use sqlx::Row as _;

    use super::*;
    use crate::model::{MailAction, MailId};
    use crate::storage::store::{Database, tasks, time};

    async fn store() -> (Database, tempfile::TempDir) {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().display();
        let store = Database::open(&format!("sqlite://{path}/gateway.db?mode=rwc")).await;
        (store.unwrap(), directory)
    }

    async fn add(store: &Database, mail: &str) -> sqlx::Result<()> {
        let task = [MailAction::Follow.on(&MailId::new(mail))];
        store
            .transact(|connection| Box::pin(async move { tasks::insert(connection, &task, time(0)).await }))
            .await
    }

    /// How many tasks are committed.
    async fn count(pool: &AnyPool) -> sqlx::Result<i64> {
        sqlx::query("SELECT COUNT(*) AS number FROM tasks").fetch_one(pool).await?.try_get("number")
    }

    #[tokio::test]
    async fn changes_that_wait_share_a_commit() {
        let (store, _directory) = store().await;
        let (begun, has_begun) = oneshot::channel();
        let (go, may_go) = oneshot::channel::<()>();
        let slow = store.transact(|_| {
            Box::pin(async move {
                begun.send(()).unwrap();
                may_go.await.map_err(|_| sqlx::Error::WorkerCrashed)
            })
        });
        let pool = store.pool();
        let others = async {
            has_begun.await.unwrap();
            let last = store.transact(|_| Box::pin(async move { count(&pool).await }));
            let release = async { go.send(()).unwrap() };
            tokio::join!(add(&store, "1"), add(&store, "2"), last, release)
        };
        let (slow, (one, two, committed, ())) = tokio::join!(slow, others);
        slow.and(one).and(two).unwrap();
        assert_eq!(committed.unwrap(), 0, "the waiting changes share one commit");
        assert_eq!(count(&store.pool()).await.unwrap(), 2);
    }

    #[tokio::test]
    async fn the_write_after_a_full_disk_succeeds() {
        let (store, _directory) = store().await;
        let fill = "PRAGMA max_page_count = 1; INSERT INTO postings VALUES ('large', zeroblob(4000000))";
        for statement in [fill, "ROLLBACK"] {
            let failed = store.transact(move |connection| sqlx::Executor::execute(connection, statement));
            failed.await.unwrap_err();
            add(&store, statement).await.unwrap();
        }
        assert_eq!(count(&store.pool()).await.unwrap(), 2);
    }

    #[tokio::test]
    async fn a_change_that_fails_undoes_no_other() {
        let (store, _directory) = store().await;
        let fail = || {
            store.transact(|connection| {
                Box::pin(async move {
                    tasks::insert(connection, &[MailAction::Follow.on(&MailId::new("half"))], time(0))
                        .await?;
                    sqlx::query("DELETE FROM nowhere").execute(connection).await.map(|_| ())
                })
            })
        };
        let (one, broken, two) = tokio::join!(add(&store, "1"), fail(), add(&store, "2"));
        one.and(two).unwrap();
        assert!(broken.unwrap_err().to_string().contains("nowhere"));
        // A change that is alone in its commit has no savepoint.
        fail().await.unwrap_err();
        assert_eq!(count(&store.pool()).await.unwrap(), 2);
    }
}
