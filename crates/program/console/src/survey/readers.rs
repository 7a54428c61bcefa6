//! Which groups read each topic, how far behind they are, and the jobs of queues.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use thalweg_proto::admin::v1 as proto;
use thalweg_queue_admin::{Jobs, Tally};
use tokio::time::{Instant, timeout_at};

use crate::gateway::Gateway;
use crate::problem::Problem;

/// Further groups are left out, so that a round stays short.
const GROUPS_MAX: u32 = 1000;
const GROUPS_PER_CALL: usize = 100;

const PAGES_PER_ROUND_MAX: usize = 5;
const COUNTS_IN_FLIGHT_MAX: usize = 4;
const COUNTING_TIME_MAX: Duration = Duration::from_secs(3);

/// A complete count of dead letters starts anew after this time, because retention may have deleted some.
const TALLY_AGE_MAX: Duration = Duration::from_secs(600);

#[derive(Debug, Default)]
pub(crate) struct Readers {
    /// The lag in records, by topic and group.
    pub(crate) by_topic: HashMap<String, BTreeMap<String, i64>>,
    pub(crate) by_group: HashMap<String, Reader>,
    /// The groups that have a lag, the largest first.
    pub(crate) behind: Vec<String>,
    /// `None` if a coordinator did not respond.
    pub(crate) lag_records: Option<i64>,
    /// Some groups are missing.
    pub(crate) is_incomplete: bool,
}

#[derive(Debug)]
pub(crate) struct Reader {
    pub(crate) lag_records: i64,
    pub(crate) topics: BTreeSet<String>,
    /// The lag leaves out no partition.
    pub(super) is_whole: bool,
    pub(super) member_count: usize,
    /// Only of a share group.
    pub(super) jobs: Option<Jobs>,
    has_dead_letters: bool,
    /// With the time at which it last started anew.
    tally: Option<(Arc<Tally>, Instant)>,
}

impl Readers {
    pub(super) async fn gather(
        gateway: &Gateway,
        previous: Option<&Self>,
    ) -> Result<Self, Problem> {
        let request = proto::ListGroupsRequest { page_size: GROUPS_MAX, ..Default::default() };
        let listed = gateway.admin().list_groups(request).await?.into_inner();
        let is_incomplete = !listed.next_page_token.is_empty() || !listed.unreached.is_empty();
        let lag_records = listed.unreached.is_empty().then_some(0);
        let mut readers = Self { is_incomplete, lag_records, ..Self::default() };
        for groups in listed.groups.chunks(GROUPS_PER_CALL) {
            let group_ids = groups.iter().map(|group| group.group_id.clone()).collect();
            let request = proto::GroupLagRequest { group_ids, records_only: true };
            for group in gateway.admin().group_lag(request).await?.into_inner().groups {
                readers.add(group);
            }
        }
        readers.behind.sort_by_key(|group| Reverse(readers.by_group[group].lag_records));
        readers.count_dead_letters(gateway, previous).await;
        Ok(readers)
    }

    fn add(&mut self, group: proto::GroupLag) {
        self.is_incomplete |= group.error.is_some();
        self.lag_records = self.lag_records.map(|sum| sum + group.lag_records);
        let is_queue = group.r#type() == proto::GroupType::Share;
        let reader = Reader {
            lag_records: group.lag_records,
            topics: group.partitions.iter().map(|it| it.topic.clone()).collect(),
            is_whole: group.error.is_none() && group.partitions.iter().all(|it| it.error.is_none()),
            member_count: group.members.len(),
            jobs: is_queue.then(|| Jobs::of(&group.partitions)),
            has_dead_letters: !group.dead_letter_topic.is_empty(),
            tally: None,
        };
        self.by_group.insert(group.group_id.clone(), reader);
        self.behind.extend((group.lag_records > 0).then(|| group.group_id.clone()));
        for partition in group.partitions {
            let of_topic = self.by_topic.entry(partition.topic).or_default();
            *of_topic.entry(group.group_id.clone()).or_default() +=
                partition.lag_records.unwrap_or_default();
        }
    }

    async fn count_dead_letters(&mut self, gateway: &Gateway, previous: Option<&Self>) {
        let now = Instant::now();
        let queues = self.by_group.iter_mut().filter(|(_, reader)| reader.has_dead_letters);
        let counting = queues.map(|(group, reader)| async move {
            let before = previous.and_then(|it| it.by_group.get(group)?.tally.clone());
            let before =
                before.filter(|(it, began)| it.count().is_none() || now - *began < TALLY_AGE_MAX);
            let (before, began) = before.unwrap_or_else(|| (Arc::default(), now));
            let counted = timeout_at(
                now + COUNTING_TIME_MAX,
                before.renewed(gateway, group, PAGES_PER_ROUND_MAX),
            )
            .await;
            reader.tally = counted.ok().and_then(Result::ok).map(|it| (Arc::new(it), began));
        });
        let counting: Vec<_> = counting.collect();
        stream::iter(counting).buffer_unordered(COUNTS_IN_FLIGHT_MAX).collect::<()>().await;
    }
}

impl Reader {
    /// Pending dead letters. `None` if the group keeps none, or they could not be counted.
    pub(crate) fn dead_count(&self) -> Option<u64> {
        self.tally.as_ref().and_then(|(tally, _)| tally.count())
    }
}
