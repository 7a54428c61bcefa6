//! Which groups read each topic, and how far behind they are.

use std::collections::{BTreeMap, HashMap};

use thalweg_proto::admin::v1 as proto;

use crate::gateway::Gateway;
use crate::problem::Problem;

/// Further groups are left out, so that a round stays short.
const GROUPS_MAX: u32 = 1000;
const GROUPS_PER_CALL: usize = 100;

#[derive(Debug, Default)]
pub(crate) struct Readers {
    /// The lag in records, by topic and group.
    pub(crate) by_topic: HashMap<String, BTreeMap<String, i64>>,
    pub(crate) by_group: HashMap<String, i64>,
    pub(crate) lag_records: i64,
    /// Some groups are missing.
    pub(crate) is_incomplete: bool,
}

impl Readers {
    pub(super) async fn gather(gateway: &Gateway) -> Result<Self, Problem> {
        let request = proto::ListGroupsRequest { page_size: GROUPS_MAX, ..Default::default() };
        let listed = gateway.admin().list_groups(request).await?.into_inner();
        let is_incomplete = !listed.next_page_token.is_empty() || !listed.unreached.is_empty();
        let mut readers = Self { is_incomplete, ..Self::default() };
        for groups in listed.groups.chunks(GROUPS_PER_CALL) {
            let group_ids = groups.iter().map(|group| group.group_id.clone()).collect();
            let request = proto::GroupLagRequest { group_ids, records_only: true };
            for group in gateway.admin().group_lag(request).await?.into_inner().groups {
                readers.add(group);
            }
        }
        Ok(readers)
    }

    fn add(&mut self, group: proto::GroupLag) {
        self.is_incomplete |= group.error.is_some();
        self.lag_records += group.lag_records;
        self.by_group.insert(group.group_id.clone(), group.lag_records);
        for partition in group.partitions {
            let of_topic = self.by_topic.entry(partition.topic).or_default();
            *of_topic.entry(group.group_id.clone()).or_default() +=
                partition.lag_records.unwrap_or_default();
        }
    }
}
