//! A share session with one node: it acquires records when the workers run short, and acknowledges each as its work ends.
//!
//! If the session breaks, the node releases what it held. Those records are delivered again, so their acknowledgements are dropped.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use thalweg_client_core::wire::{by_topic, clamped};
use thalweg_kafka_codec::messages::share_acknowledge::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
};
use thalweg_kafka_codec::messages::share_fetch::{
    FetchPartition, FetchTopic, ForgottenTopic, PartitionData,
};
use thalweg_kafka_codec::messages::{ShareAcknowledgeRequest, ShareFetchRequest};
use thalweg_types::{NodeId, TopicId};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout_at;

use super::{Member, Share, acquired};
use crate::cluster::{Connection, wire_millis};
use crate::listener::work::{Attempt, Verdict};
use crate::{Error, ErrorKind, Operation, Record};

/// Session epochs that stand for something else.
const OPENS: i32 = 0;
const CLOSES: i32 = -1;

/// Types of acknowledgement.
const GAP: i8 = 0;
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;

/// The longest wait of a fetch while work runs, because acknowledgements queue behind it.
const BUSY_WAIT_MAX: Duration = Duration::from_millis(50);

/// Records asked for, per worker. Their locks run while they wait.
const RECORDS_PER_WORKER: usize = 4;

struct Session {
    member: Arc<Member>,
    node: NodeId,
    /// With the epoch of the next request.
    open: Option<(Connection, i32)>,
    known: Vec<Share>,
    work: JoinSet<(Share, i64, i8)>,
    /// By partition and first offset: the last offset and the type.
    acknowledgements: BTreeMap<(Share, i64), (i64, i8)>,
}

pub(super) async fn run(
    member: Arc<Member>,
    node: NodeId,
    mut wanted: watch::Receiver<Vec<Share>>,
) {
    let (mut orders, mut backoff) =
        (member.plan.board.orders.subscribe(), member.cluster.backoff());
    let mut session = Session {
        member,
        node,
        open: None,
        known: Vec::new(),
        work: JoinSet::new(),
        acknowledgements: BTreeMap::new(),
    };
    let stop_by = loop {
        while let Some(ended) = session.work.try_join_next() {
            session.note(ended.ok());
        }
        let (current, shares) =
            (orders.borrow_and_update().clone(), wanted.borrow_and_update().clone());
        if let Some(stop_by) = current.stop_by {
            break stop_by;
        }
        let result = if !session.acknowledgements.is_empty() {
            session.acknowledge(false).await
        } else if !current.is_paused
            && !shares.is_empty()
            && session.work.len() < session.member.plan.workers
        {
            Box::pin(session.fetch(shares)).await
        } else {
            tokio::select! {
                Some(ended) = session.work.join_next() => session.note(ended.ok()),
                _ = orders.changed() => {}
                Ok(()) = wanted.changed() => {}
            }
            continue;
        };
        match result {
            Ok(()) => backoff.reset(),
            Err(error) => {
                session.member.cluster.refresh_soon();
                session.member.plan.board.judge(error);
                backoff.wait().await;
            }
        }
    };
    while let Ok(Some(ended)) = timeout_at(stop_by, session.work.join_next()).await {
        session.note(ended.ok());
    }
    session.member.plan.board.count(|figures| figures.cancelled += session.work.len() as u64);
    session.work.abort_all();
    if let Err(error) = session.acknowledge(true).await {
        session.member.plan.board.fail(error);
    }
}

impl Session {
    fn note(&mut self, ended: Option<(Share, i64, i8)>) {
        self.acknowledgements
            .extend(ended.map(|(share, offset, kind)| ((share, offset), (offset, kind))));
    }

    async fn fetch(&mut self, shares: Vec<Share>) -> Result<(), Error> {
        let (connection, epoch) = match self.open.take() {
            Some(open) => open,
            None => (self.member.cluster.dedicated(self.node).await?, OPENS),
        };
        let (plan, known) = (&self.member.plan, std::mem::replace(&mut self.known, shares));
        let partition = |&(id, partition_index): &Share| {
            (id, FetchPartition { partition_index, ..Default::default() })
        };
        let forgotten =
            known.into_iter().filter(|share| epoch != OPENS && !self.known.contains(share));
        let wait = plan.settings.fetch_wait_max.min(if self.work.is_empty() {
            Duration::MAX
        } else {
            BUSY_WAIT_MAX
        });
        let records_max =
            clamped(plan.settings.poll_records_max.min(RECORDS_PER_WORKER * plan.workers));
        let request = ShareFetchRequest {
            group_id: Some(plan.group.shared().into()),
            member_id: Some(self.member.id.shared().into()),
            share_session_epoch: epoch,
            max_wait_ms: wire_millis(wait),
            min_bytes: clamped(plan.settings.fetch_bytes_min),
            max_bytes: clamped(plan.settings.fetch_bytes_max.min(plan.settings.memory_bytes)),
            max_records: records_max,
            batch_size: records_max,
            topics: by_topic(self.known.iter().map(partition))
                .into_iter()
                .map(|(id, partitions)| FetchTopic { topic_id: id.0, partitions })
                .collect(),
            forgotten_topics_data: by_topic(forgotten)
                .into_iter()
                .map(|(id, partitions)| ForgottenTopic { topic_id: id.0, partitions })
                .collect(),
        };
        let response =
            connection.call_at(connection.version::<ShareFetchRequest>()?, request, wait).await?;
        Error::check(Operation::Fetch, response.error_code, response.error_message.as_deref())?;
        self.open = Some((connection, epoch.checked_add(1).unwrap_or(1)));
        let mut result = Ok(());
        for topic in &response.responses {
            for fetched in &topic.partitions {
                let taken = self.take((TopicId(topic.topic_id), fetched.partition_index), fetched);
                result = result.and(taken);
            }
        }
        result
    }

    fn take(&mut self, share: Share, fetched: &PartitionData) -> Result<(), Error> {
        let partition = self.member.partition(share.1);
        Error::check(Operation::Fetch, fetched.error_code, fetched.error_message.as_deref())
            .map_err(|error| error.at(partition.clone()))?;
        // The locks of unreadable records run out, and the broker hands them out again.
        let records = acquired::records(&partition, fetched).map_err(|error| {
            Error::new(Operation::Fetch, ErrorKind::Protocol, "cannot read a batch")
                .caused_by(error)
                .at(partition)
        })?;
        for (first, last) in
            acquired::gaps(&fetched.acquired_records, records.iter().map(|record| record.offset.0))
        {
            self.acknowledgements.insert((share, first), (last, GAP));
        }
        for record in records {
            let member = Arc::clone(&self.member);
            self.work.spawn(async move { (share, record.offset.0, work(&member, record).await) });
        }
        Ok(())
    }

    async fn acknowledge(&mut self, closes: bool) -> Result<(), Error> {
        let batches = std::mem::take(&mut self.acknowledgements).into_iter().map(
            |((share, first_offset), (last_offset, kind))| {
                (
                    share,
                    AcknowledgementBatch {
                        first_offset,
                        last_offset,
                        acknowledge_types: vec![kind],
                    },
                )
            },
        );
        let partitions = by_topic(batches).into_iter().map(
            |((id, partition_index), acknowledgement_batches)| {
                (id, AcknowledgePartition { partition_index, acknowledgement_batches })
            },
        );
        let Some((connection, epoch)) = self.open.take() else { return Ok(()) };
        let request = ShareAcknowledgeRequest {
            group_id: Some(self.member.plan.group.shared().into()),
            member_id: Some(self.member.id.shared().into()),
            share_session_epoch: if closes { CLOSES } else { epoch },
            topics: by_topic(partitions)
                .into_iter()
                .map(|(id, partitions)| AcknowledgeTopic { topic_id: id.0, partitions })
                .collect(),
        };
        let response = connection.call(request).await?;
        Error::check(Operation::Commit, response.error_code, response.error_message.as_deref())?;
        self.open = Some((connection, epoch.checked_add(1).unwrap_or(1)));
        response.responses.iter().flat_map(|topic| &topic.partitions).try_for_each(|one| {
            Error::check(Operation::Commit, one.error_code, one.error_message.as_deref())
                .map_err(|error| error.at(self.member.partition(one.partition_index)))
        })
    }
}

/// Works on one record, and returns its type of acknowledgement.
async fn work(member: &Member, record: Record) -> i8 {
    let (plan, mut failures) = (&member.plan, 0);
    let mut orders = plan.board.orders.subscribe();
    loop {
        let worker = member.workers.acquire().await;
        let may_start = orders
            .wait_for(|orders| !orders.is_paused || orders.stop_by.is_some())
            .await
            .is_ok_and(|orders| orders.stop_by.is_none());
        if !may_start {
            return RELEASE;
        }
        let verdict =
            plan.attempt(Attempt { records: vec![record.clone()], failures, lease: None }).await;
        drop(worker);
        match verdict {
            Verdict::Finished => {
                plan.board.count(|figures| figures.finished += 1);
                return ACCEPT;
            }
            Verdict::Retry(delay, count) => {
                failures = count;
                let _ =
                    tokio::time::timeout(delay, orders.wait_for(|orders| orders.stop_by.is_some()))
                        .await;
            }
            Verdict::GivenUp(_) => return REJECT,
            Verdict::Stuck(error) => plan.board.fail(error),
            Verdict::Release | Verdict::Split | Verdict::Fenced | Verdict::Unacknowledged(..) => {
                return RELEASE;
            }
        }
    }
}
