//! A ledger in SQLite.

use std::ops::Deref;
use std::sync::Arc;

use rusqlite::{Connection, params};
use thalweg_types::{Offset, TopicPartition};
use tokio::sync::{Mutex, OwnedMutexGuard};

use super::{Claim, Ledger, WorkError};

const CREATE: &str = "CREATE TABLE IF NOT EXISTS thalweg_offsets (
    group_id TEXT NOT NULL,
    topic TEXT NOT NULL,
    partition_index INTEGER NOT NULL,
    claim INTEGER NOT NULL,
    next_offset INTEGER,
    PRIMARY KEY (group_id, topic, partition_index)
);
CREATE TABLE IF NOT EXISTS thalweg_topic_ids (
    group_id TEXT NOT NULL,
    topic TEXT NOT NULL,
    partition_index INTEGER NOT NULL,
    cluster_id TEXT NOT NULL,
    topic_id TEXT NOT NULL,
    PRIMARY KEY (group_id, topic, partition_index)
)";

const RESTART: &str = "UPDATE thalweg_offsets SET next_offset = 0
    WHERE group_id = ?1 AND topic = ?2 AND partition_index = ?3 AND EXISTS (SELECT 1 FROM thalweg_topic_ids
        WHERE group_id = ?1 AND topic = ?2 AND partition_index = ?3 AND cluster_id = ?4 AND topic_id != ?5)";

const STORE_IDS: &str = "REPLACE INTO thalweg_topic_ids VALUES (?1, ?2, ?3, ?4, ?5)";

const CLAIM: &str = "INSERT INTO thalweg_offsets VALUES (?1, ?2, ?3, 1, NULL)
    ON CONFLICT DO UPDATE SET claim = claim + 1 RETURNING claim, next_offset";

const ADVANCE: &str = "UPDATE thalweg_offsets SET next_offset = ?6
    WHERE group_id = ?1 AND topic = ?2 AND partition_index = ?3 AND claim = ?4 AND next_offset IS ?5";

/// Keeps a listener's positions in the tables `thalweg_offsets` and `thalweg_topic_ids`. Its transactions take turns on one connection.
/// Cheap to clone.
#[derive(Debug, Clone)]
pub struct SqliteLedger {
    connection: Arc<Mutex<Connection>>,
}

/// An open transaction of a [`SqliteLedger`], to be used as a connection. Do not end it with SQL; dropping it rolls it back.
#[derive(Debug)]
pub struct SqliteTransaction(OwnedMutexGuard<Connection>);

impl SqliteLedger {
    /// Takes over `connection`, and creates the tables if they are missing.
    pub fn new(connection: Connection) -> rusqlite::Result<Self> {
        connection.execute_batch(CREATE)?;
        Ok(Self { connection: Arc::new(Mutex::new(connection)) })
    }
}

impl SqliteTransaction {
    /// BEGIN may wait for another process and COMMIT for the disk, so they run outside the runtime's threads.
    async fn run_blocking(self, statement: &'static str) -> Result<Self, WorkError> {
        Ok(tokio::task::spawn_blocking(move || self.execute_batch(statement).map(|()| self))
            .await??)
    }

    /// Raises the claim, and commits.
    async fn claim(self, group: &str, partition: &TopicPartition) -> Result<Claim, WorkError> {
        let claim = self.query_row(
            CLAIM,
            params![group, partition.topic.as_str(), partition.partition.0],
            |row| {
                Ok(Claim { number: row.get(0)?, next: row.get::<_, Option<i64>>(1)?.map(Offset) })
            },
        )?;
        self.run_blocking("COMMIT").await.map(|_| claim)
    }
}

impl Ledger for SqliteLedger {
    type Transaction = SqliteTransaction;

    async fn claim(&self, group: &str, partition: &TopicPartition) -> Result<Claim, WorkError> {
        self.begin().await?.claim(group, partition).await
    }

    async fn claim_with_ids(
        &self,
        group: &str,
        partition: &TopicPartition,
        cluster_id: &str,
        topic_id: &str,
    ) -> Result<Claim, WorkError> {
        let transaction = self.begin().await?;
        let row = (group, partition.topic.as_str(), partition.partition.0, cluster_id, topic_id);
        transaction.execute(RESTART, row)?;
        transaction.execute(STORE_IDS, row)?;
        transaction.claim(group, partition).await
    }

    async fn begin(&self) -> Result<SqliteTransaction, WorkError> {
        SqliteTransaction(Arc::clone(&self.connection).lock_owned().await)
            .run_blocking("BEGIN IMMEDIATE")
            .await
    }

    async fn advance(
        &self,
        transaction: &mut SqliteTransaction,
        group: &str,
        partition: &TopicPartition,
        held: Claim,
        next: Offset,
    ) -> Result<bool, WorkError> {
        let (topic, index, from) =
            (partition.topic.as_str(), partition.partition.0, held.next.map(|from| from.0));
        Ok(transaction.execute(ADVANCE, params![group, topic, index, held.number, from, next.0])?
            == 1)
    }

    async fn commit(&self, transaction: SqliteTransaction) -> Result<(), WorkError> {
        transaction.run_blocking("COMMIT").await.map(drop)
    }
}

impl Deref for SqliteTransaction {
    type Target = Connection;

    fn deref(&self) -> &Connection {
        &self.0
    }
}

impl Drop for SqliteTransaction {
    fn drop(&mut self) {
        if !self.is_autocommit()
            && let Err(error) = self.execute_batch("ROLLBACK")
        {
            tracing::error!(%error, "cannot roll back a ledger's transaction");
        }
    }
}
