//! Exactly once into SQLite, through failures, lost commits and a rival.

use std::path::Path;
use std::sync::atomic::{AtomicU32, Ordering};

use rusqlite::Connection;
use thalweg_client::{Claim, Ledger, Running, SqliteLedger, SqliteTransaction, TopicPartition};

use super::*;

/// Every fifth commit is applied and then reported as failed. After the third, the database is down for a while.
struct Doubtful(SqliteLedger, AtomicU32, AtomicU32);

impl Ledger for Doubtful {
    type Transaction = SqliteTransaction;

    async fn claim(&self, group: &str, partition: &TopicPartition) -> Result<Claim, WorkError> {
        self.0.claim(group, partition).await
    }

    async fn begin(&self) -> Result<SqliteTransaction, WorkError> {
        let is_down =
            self.1.load(Ordering::Relaxed) == 3 && self.2.fetch_add(1, Ordering::Relaxed) < 6;
        fail_if(is_down).await?;
        self.0.begin().await
    }

    async fn advance(
        &self,
        open: &mut SqliteTransaction,
        group: &str,
        partition: &TopicPartition,
        held: Claim,
        next: Offset,
    ) -> Result<bool, WorkError> {
        self.0.advance(open, group, partition, held, next).await
    }

    async fn commit(&self, open: SqliteTransaction) -> Result<(), WorkError> {
        self.0.commit(open).await?;
        fail_if(self.1.fetch_add(1, Ordering::Relaxed) % 5 == 4).await
    }
}

fn open(path: &Path) -> Connection {
    let connection = Connection::open(path).unwrap();
    connection
        .execute_batch("PRAGMA synchronous = OFF; CREATE TABLE IF NOT EXISTS seen (value INTEGER)")
        .unwrap();
    connection
}

fn stored(connection: &Connection) -> Vec<i64> {
    let mut rows = connection.prepare("SELECT value FROM seen ORDER BY rowid").unwrap();
    rows.query_map([], |row| row.get(0)).unwrap().map(Result::unwrap).collect()
}

/// Each record fails once after its insert. Record 7 always does.
async fn start(broker: &TestBroker, ledger: SqliteLedger) -> Running {
    let seen = Seen::default();
    let builder = listener(broker).await.retry(Retry::in_place(&[SECOND]).dead_letter("dead"));
    let running = builder.each_in(
        Doubtful(ledger, AtomicU32::new(0), AtomicU32::new(0)),
        move |transaction, record| {
            let is_first = seen.add(record.offset) == 1;
            Box::pin(async move {
                transaction.execute("INSERT INTO seen VALUES (?1)", [record.offset.0])?;
                fail_if(is_first || record.offset.0 == 7).await
            })
        },
    );
    running.await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn every_record_is_applied_once_although_the_group_has_no_offsets() {
    let (broker, folder) = (broker_with(1, 20).await, tempfile::tempdir().unwrap());
    let path = folder.path().join("ledger.db");
    let ledger = SqliteLedger::new(open(&path)).unwrap();
    broker.from_now(Call::OffsetCommit, Fault::Error(ErrorCode::UnknownServerError));
    let running = start(&broker, ledger.clone()).await;
    until("half is finished", || running.figures().finished >= 8).await;
    assert_eq!(running.stop(MINUTE).await.unwrap_err().code, Some(ErrorCode::UnknownServerError));

    broker.heal();
    let running = start(&broker, ledger.clone()).await;
    until("more is finished", || running.figures().finished >= 2).await;
    // A member that was replaced takes the partition once more, and applies one record.
    let held = ledger.claim("g", &partition(0)).await.unwrap();
    let (mut transaction, next) = (ledger.begin().await.unwrap(), held.next.unwrap().0);
    assert!(
        ledger.advance(&mut transaction, "g", &partition(0), held, Offset(next + 1)).await.unwrap()
    );
    transaction.execute("INSERT INTO seen VALUES (?1)", [next]).unwrap();
    ledger.commit(transaction).await.unwrap();

    until("all is committed", || committed(&broker) == 20).await;
    assert_eq!(stored(&open(&path)), (0..20).filter(|offset| *offset != 7).collect::<Vec<_>>());
    assert_eq!(broker.records("dead").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_listener_goes_on_where_the_ledger_of_release_0_2_0_stands() {
    let (broker, folder) = (broker_with(1, 20).await, tempfile::tempdir().unwrap());
    let path = folder.path().join("ledger.db");
    let released = "CREATE TABLE thalweg_offsets (
        group_id TEXT NOT NULL, topic TEXT NOT NULL, partition_index INTEGER NOT NULL, claim INTEGER NOT NULL, next_offset INTEGER,
        PRIMARY KEY (group_id, topic, partition_index))";
    open(&path).execute_batch(released).unwrap();
    let row = "INSERT INTO thalweg_offsets VALUES ('g', ?1, 0, 4, 17)";
    open(&path).execute(row, [partition(0).topic.as_str()]).unwrap();

    let _running = start(&broker, SqliteLedger::new(open(&path)).unwrap()).await;

    until("all is committed", || committed(&broker) == 20).await;
    assert_eq!(stored(&open(&path)), [17, 18, 19]);
}

#[tokio::test(start_paused = true)]
async fn a_listener_that_began_at_the_end_skips_nothing_while_the_database_is_down() {
    for takes_commits in [true, false] {
        let broker = broker_with(1, 2).await;
        if !takes_commits {
            broker.from_now(Call::OffsetCommit, Fault::Error(ErrorCode::UnknownServerError));
        }
        let ledger = SqliteLedger::new(Connection::open_in_memory().unwrap()).unwrap();
        let down = Doubtful(ledger, AtomicU32::new(3), AtomicU32::new(0));
        let seen = Seen::default();
        let noted = seen.clone();
        let builder = listener(&broker).await.set("auto.offset.reset", "latest").unwrap();
        let running = builder.each_in(down, move |_, record| {
            noted.add(record.offset);
            Box::pin(fail_if(false))
        });
        let running = running.await.unwrap();
        sleep(2 * SECOND).await;
        broker.append("t", 0, None, Some(b"2"));
        sleep(SECOND).await;
        assert_eq!(committed(&broker), if takes_commits { 2 } else { -1 });
        until("the record is applied", || running.figures().finished == 1).await;
        assert_eq!(seen.get(), [2]);
    }
}

#[tokio::test]
async fn an_earlier_claim_moves_nothing() {
    let ledger = SqliteLedger::new(Connection::open_in_memory().unwrap()).unwrap();
    let (old, new) = (
        ledger.claim("g", &partition(0)).await.unwrap(),
        ledger.claim("g", &partition(0)).await.unwrap(),
    );
    let mut transaction = ledger.begin().await.unwrap();
    for (held, moves) in [(old, false), (new, true), (new, false)] {
        assert_eq!(
            ledger.advance(&mut transaction, "g", &partition(0), held, Offset(1)).await.unwrap(),
            moves
        );
    }
}

async fn create_again(broker: &TestBroker, count: usize) {
    broker.client().await.admin().delete_topics(&["t"]).await.all().unwrap();
    broker.create_topic("t", 1);
    (0..count).for_each(|_| _ = broker.append("t", 0, None, Some(b"v")));
}

async fn start_noting(
    broker: &TestBroker,
    protocol: &str,
    ledger: impl Ledger,
    seen: &Seen,
) -> Running {
    let seen = seen.clone();
    let running = listener(broker).await.set("group.protocol", protocol).unwrap().each_in(
        ledger,
        move |_, record| {
            seen.add(record.offset);
            Box::pin(fail_if(false))
        },
    );
    running.await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_topic_that_is_created_again_is_applied_whole_and_once() {
    for protocol in ["consumer", "classic"] {
        let (broker, seen) = (broker_with(1, 2).await, Seen::default());
        let ledger = SqliteLedger::new(Connection::open_in_memory().unwrap()).unwrap();
        let running = start_noting(&broker, protocol, ledger.clone(), &seen).await;
        until("the first topic is applied", || committed(&broker) == 2).await;
        running.stop(MINUTE).await.unwrap();

        create_again(&broker, 3).await;
        let running = start_noting(&broker, protocol, ledger.clone(), &seen).await;
        until("the second is applied", || committed(&broker) == 3).await;
        create_again(&broker, 4).await;
        until("the third is applied", || committed(&broker) == 4).await;
        running.stop(MINUTE).await.unwrap();

        broker.append("t", 0, None, Some(b"v"));
        let _running = start_noting(&broker, protocol, ledger.clone(), &seen).await;
        until("the last record is applied", || committed(&broker) == 5).await;
        assert_eq!(seen.get(), [0, 1, 0, 1, 2, 0, 1, 2, 3, 4]);

        let mirrored =
            ledger.claim_with_ids("g", &partition(0), "standby", "its copy").await.unwrap();
        assert_eq!(mirrored.next, Some(Offset(5)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_running_listener_restarts_a_ledger_that_stores_no_ids() {
    for protocol in ["consumer", "classic"] {
        let (broker, seen) = (broker_with(1, 1).await, Seen::default());
        let ledger = SqliteLedger::new(Connection::open_in_memory().unwrap()).unwrap();
        let without_ids = Doubtful(ledger, AtomicU32::new(5), AtomicU32::new(0));
        let _running = start_noting(&broker, protocol, without_ids, &seen).await;
        until("the first topic is applied", || committed(&broker) == 1).await;
        create_again(&broker, 2).await;
        until("the second is applied", || committed(&broker) == 2).await;
        assert_eq!(seen.get(), [0, 0, 1]);
    }
}
