//! Transactions that something else ends, in both versions of the protocol. Here coordinators differ most.

use std::time::Duration;

use futures_util::future::join_all;
use thalweg_client::admin::FeatureChange;
use thalweg_client::{
    Client, ClientBuilder, Consumer, Error, ErrorKind, Offset, Outcome, Producer, Topic,
    Transaction,
};
use tokio::time::timeout;

use super::transactions::builder;
use super::{PATIENCE, create, eventually};

/// What a producer does first after it was replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    Commit,
    Abort,
    Send,
    AddOffsets,
    /// It had no open transaction.
    Begin,
}

struct Case {
    client: Client,
    /// Its name is also that of the transactional id and the group.
    topic: Topic,
    version: usize,
}

pub(super) async fn every_case(name: &str, client: ClientBuilder) {
    let client = client.connect().await.expect("the cluster is up");
    let steps = [Step::Commit, Step::Abort, Step::Send, Step::AddOffsets, Step::Begin];
    let steps = steps.map(Some).into_iter().chain([None]);
    let cases = steps.flat_map(|step| [(step, 1), (step, 2)]).map(async |(step, version)| {
        let what = step.map_or_else(|| "Timeout".to_owned(), |step| format!("{step:?}"));
        let topic = Topic::new(&format!("{name}-{what}-{version}")).unwrap();
        create(&client, &topic, 1).await;
        let case = Case { client: client.clone(), topic, version };
        let passed = match step {
            Some(step) => Box::pin(case.a_replaced_producer_spares_its_successor(step)).await,
            None => Box::pin(case.a_transaction_times_out()).await,
        };
        passed.unwrap_or_else(|error| panic!("{}: {error}", case.topic.name()));
    });
    join_all(cases).await;
}

/// A producer needs a new epoch when the cluster changes its protocol. One that was replaced must not get it.
pub(super) async fn across_changes_of_the_protocol(bootstrap: &str) {
    // A client reads the cluster's features when it connects.
    let client = Client::builder(bootstrap).set("connections.max.idle.ms", "20").unwrap();
    let client = client.connect().await.expect("the cluster is up");
    let case = Case { client, topic: Topic::new("changes").unwrap(), version: 2 };
    create(&case.client, &case.topic, 1).await;
    let mut current = case.producer().await.unwrap();
    for (change, protocol) in
        [(FeatureChange::Downgrade(1), "V1"), (FeatureChange::Upgrade(2), "V2")]
    {
        case.written(&current, "old").await.unwrap().commit().await.unwrap();
        let old = std::mem::replace(&mut current, case.producer().await.unwrap());
        case.written(&current, "before").await.unwrap().commit().await.unwrap();
        case.client
            .admin()
            .update_features(&[("transaction.version", change)])
            .await
            .all()
            .unwrap();
        let successor = eventually("the producer has changed its protocol", async || {
            Some(current.begin().await.unwrap()).filter(|it| format!("{it:?}").contains(protocol))
        });
        let successor = successor.await;
        case.write(&successor, "after").await.unwrap();
        assert_eq!(old.begin().await.unwrap_err().kind, ErrorKind::Fenced);
        successor.commit().await.unwrap();
    }
}

impl Case {
    async fn a_replaced_producer_spares_its_successor(&self, step: Step) -> Result<(), Error> {
        let old = self.producer().await?;
        self.written(&old, "first").await?.commit().await?;
        let mut reader = self.reader().await?;
        assert_eq!(next(&mut reader).await?, ["first"]);
        let open = match step {
            Step::Begin => None,
            _ => Some(self.written(&old, "old").await?),
        };
        let new = self.producer().await?;
        let successor = self.written(&new, "new").await?;

        let late = match open {
            Some(open) => open,
            None => old.begin().await?,
        };
        match step {
            Step::Send | Step::Begin => _ = self.write(&late, "late").await.unwrap_err(),
            Step::AddOffsets => _ = late.add_offsets(&reader.progress()).await.unwrap_err(),
            Step::Commit | Step::Abort => {}
        }
        let ended = if step == Step::Abort { late.abort().await } else { late.commit().await };
        for error in [ended.unwrap_err(), old.begin().await.unwrap_err()] {
            assert_eq!(error.kind, ErrorKind::Fenced, "{}: {error}", self.name());
        }

        successor.add_offsets(&reader.progress()).await?;
        successor.commit().await?;
        assert_eq!(next(&mut reader).await?, ["new"]);
        eventually("the successor's offset is committed", async || {
            let offsets = self.client.admin().list_group_offsets(self.name()).await.ok()?;
            (offsets.get(&self.topic.partition(0))?.offset >= Offset(1)).then_some(())
        })
        .await;
        Ok(())
    }

    /// The producer goes on, unless the coordinator treats it as replaced.
    async fn a_transaction_times_out(&self) -> Result<(), Error> {
        let slow = builder(&self.client, &self.topic, self.version);
        let slow = slow.set("transaction.timeout.ms", "1000")?.build().await?;
        let transaction = slow.begin().await?;
        // On a busy machine, the time can be over before the record is written.
        let _ = self.write(&transaction, "slow").await;
        let admin = self.client.admin().within(Duration::from_secs(10));
        eventually("the transaction is aborted", async || {
            let described = admin.describe_transactions(&[self.name()]).await.all().ok()?;
            (described[self.name()].state == "CompleteAbort").then_some(())
        })
        .await;

        let error = transaction.commit().await.unwrap_err();
        println!("{}: {error}", self.name());
        assert_eq!(error.outcome, Outcome::NotApplied, "{error}");
        let next_begin = slow.begin().await.map(drop).map_err(|error| error.kind);
        match error.kind {
            ErrorKind::Aborted => assert_eq!(next_begin, Ok(())),
            _ => assert_eq!((self.version, next_begin), (1, Err(ErrorKind::Fenced)), "{error}"),
        }
        self.written(&self.producer().await?, "quick").await?.commit().await?;
        assert_eq!(next(&mut self.reader().await?).await?, ["quick"]);
        Ok(())
    }

    fn name(&self) -> &str {
        self.topic.name().as_str()
    }

    async fn producer(&self) -> Result<Producer, Error> {
        builder(&self.client, &self.topic, self.version).build().await
    }

    async fn reader(&self) -> Result<Consumer, Error> {
        let reader = self.client.consumer(self.name()).set("isolation.level", "read_committed")?;
        let reader = reader.set("auto.offset.reset", "earliest")?;
        reader.set("enable.auto.commit", "false")?.topics(&[self.name()]).build().await
    }

    async fn written<'a>(
        &self,
        producer: &'a Producer,
        value: &str,
    ) -> Result<Transaction<'a>, Error> {
        let transaction = producer.begin().await?;
        self.write(&transaction, value).await?;
        Ok(transaction)
    }

    async fn write(&self, transaction: &Transaction<'_>, value: &str) -> Result<(), Error> {
        transaction.send(self.topic.encoded(None, Some(value.as_bytes()))).await?.await.map(drop)
    }
}

/// The values of the next poll.
async fn next(reader: &mut Consumer) -> Result<Vec<String>, Error> {
    let records = timeout(PATIENCE, reader.poll()).await.expect("a committed record")?;
    let values = records.iter().map(|record| record.value.as_deref().unwrap_or_default());
    Ok(values.map(|value| String::from_utf8_lossy(value).into_owned()).collect())
}
