//! Limits that PostgreSQL itself puts on a gateway's sessions, since a client that gives up or vanishes ends nothing on
//! the server (`tests::sessions`).
//!
//! While the synchronous replica is away, a gateway's commits wait in at most 16 sessions, and it closes any further
//! one at once.

use std::time::Duration;

use sqlx::AssertSqlSafe;
use sqlx::any::AnyPoolOptions;
use sqlx::{AnyConnection, Connection as _, Executor as _};

use super::fence::SCHEMA_SETTING;
use super::schema::CURRENT;
use super::{Error, Result, read_count};

pub(super) const MAX_CONNECTIONS: u32 = 16;
/// sqlx tests a connection when it gets it back. A second test so soon would only add a round trip to each statement.
const MIN_IDLE_BEFORE_PING: Duration = Duration::from_millis(200);
/// Lifts the limits for one transaction.
pub(super) const LIFT_TIMEOUTS_SQL: &str =
    "SET LOCAL lock_timeout TO DEFAULT; SET LOCAL idle_in_transaction_session_timeout TO DEFAULT";

/// The sessions of one pool. Each holds a shared advisory lock on `gateway_id` and `generation`, which only serves to
/// find it.
#[derive(Clone, Copy)]
pub(super) struct Sessions {
    pub(super) gateway_id: u32,
    /// How often the gateway has replaced its pool.
    pub(super) generation: u32,
    /// How long the client waits for an answer.
    pub(super) timeout: Duration,
}

impl Sessions {
    pub(super) fn pool_options(self) -> AnyPoolOptions {
        let options = AnyPoolOptions::new().max_connections(MAX_CONNECTIONS).test_before_acquire(false);
        let options = options.before_acquire(|connection, metadata| {
            Box::pin(async move {
                Ok(metadata.idle_for < MIN_IDLE_BEFORE_PING || connection.ping().await.is_ok())
            })
        });
        options.after_connect(move |connection, _| Box::pin(self.set_up_connection(connection)))
    }

    async fn set_up_connection(self, connection: &mut AnyConnection) -> Result<()> {
        let Self { gateway_id, generation, timeout } = self;
        // The timeouts are staggered: a dead gateway's locks are released before the statements that wait for them time
        // out, and those time out before their clients do.
        let [abandoned_millis, idle_millis, lock_millis] =
            [5, 10, 14].map(|fifteenths| timeout.as_millis() * fifteenths / 15);
        // The first lock shows a migration this session's schema (`fence`).
        // Not as start-up parameters, which PgBouncer refuses. At a stricter isolation level, concurrent changes fail.
        let setup = format!(
            "SET default_transaction_isolation = 'read committed'; SET {SCHEMA_SETTING} = {CURRENT}; \
             SET idle_in_transaction_session_timeout = {idle_millis}; SET lock_timeout = {lock_millis}; \
             SET tcp_keepalives_idle = 30; SET tcp_keepalives_interval = 10; SET tcp_keepalives_count = 3; \
             SELECT pg_advisory_lock_shared({CURRENT}); SELECT pg_advisory_lock_shared({gateway_id}, {generation})"
        );
        connection.execute(AssertSqlSafe(setup)).await?;
        if generation == 0 {
            return Ok(());
        }
        let from_own_sessions = format!(
            "FROM pg_locks JOIN pg_stat_activity USING (pid) \
             WHERE locktype = 'advisory' AND objsubid = 2 AND classid = {gateway_id}"
        );
        // Ending a wait for the synchronous replica would publish a commit that a failover can lose.
        let terminate_old = format!(
            "SELECT pg_terminate_backend(pid) {from_own_sessions} AND objid < {generation} \
             AND wait_event IS DISTINCT FROM 'SyncRep' AND state_change < now() - interval '{abandoned_millis} ms'"
        );
        if let Err(error) = connection.execute(AssertSqlSafe(terminate_old)).await {
            tracing::warn!(%error, "cannot end the PostgreSQL sessions that this gateway has given up");
        }
        let count = format!(
            "SELECT COUNT(*) AS number {from_own_sessions} AND (objid = {generation} OR state <> 'idle')"
        );
        if read_count(&connection.fetch_all(AssertSqlSafe(count)).await?)? > MAX_CONNECTIONS.into() {
            // The pool closes this connection, and retries with backoff.
            return Err(Error::Io(std::io::Error::other(
                "this gateway's earlier sessions are still waiting",
            )));
        }
        Ok(())
    }
}
