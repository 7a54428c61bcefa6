//! The groups that read a topic, for warnings about a change to it.

use std::time::Duration;

use thalweg_proto::admin::v1 as proto;
use thalweg_proto::admin::v1::admin_client::AdminClient;
use thalweg_proto::stubs::Transport;
use thalweg_rpc::turn_page;
use tonic::Status;

use crate::view::View;

/// A warning only counts further groups.
pub const NAMED_GROUPS_MAX: usize = 20;

/// The server's limit for one call about lag.
pub(crate) const GROUPS_PER_CALL: u32 = 100;
/// A warning must not hold up the change for long.
pub(crate) const SEARCH_TIME_MAX: Duration = Duration::from_secs(10);

/// The groups of one topic, as far as the caller may describe them.
#[derive(Debug)]
pub struct Readers {
    /// Each only with the partitions of that topic.
    pub(crate) groups: Vec<proto::GroupLag>,
    pub is_complete: bool,
}

impl Readers {
    /// Never fails, because a caller who may change a topic need not be allowed to look at groups.
    pub async fn of(admin: &mut AdminClient<impl Transport>, topic: &str) -> Self {
        let mut readers = Self { groups: Vec::new(), is_complete: true };
        let searched = tokio::time::timeout(SEARCH_TIME_MAX, readers.search(admin, topic)).await;
        readers.is_complete &= matches!(searched, Ok(Ok(View::Whole)));
        readers
    }

    /// The groups that lose unread records if partitions begin at these offsets, each with the most that it can lose. The largest loss
    /// comes first.
    pub fn losses(&self, start_of: impl Fn(i32) -> Option<i64>) -> Vec<(&str, i64)> {
        let mut losses = Vec::new();
        for group in &self.groups {
            let is_queue = group.r#type() == proto::GroupType::Share;
            let lost = |row: &proto::PartitionLag| loss(row, start_of(row.partition)?, is_queue);
            let count = group.partitions.iter().filter_map(lost).sum();
            losses.extend((count > 0).then_some((group.group_id.as_str(), count)));
        }
        losses.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
        losses
    }

    async fn search(
        &mut self,
        admin: &mut AdminClient<impl Transport>,
        topic: &str,
    ) -> Result<View, Status> {
        let mut request =
            proto::ListGroupsRequest { page_size: GROUPS_PER_CALL, ..Default::default() };
        let mut view = View::Whole;
        loop {
            let page = admin.list_groups(request.clone()).await?.into_inner();
            self.is_complete &= page.unreached.is_empty();
            view.add(page.filtered);
            // Old clients commit under the empty name, which the call about lag cannot ask for.
            let ids = page.groups.into_iter().map(|it| it.group_id).filter(|id| !id.is_empty());
            let readers = self.lags(admin, topic, ids.collect(), true).await?;
            // The second look reads records, and so takes no transaction marker for an unread record.
            let ids = readers.into_iter().map(|it| it.group_id).collect();
            let readers = self.lags(admin, topic, ids, false).await?;
            self.groups.extend(readers);
            if !turn_page(&mut request.page_token, page.next_page_token)? {
                return Ok(view);
            }
        }
    }

    async fn lags(
        &mut self,
        admin: &mut AdminClient<impl Transport>,
        topic: &str,
        group_ids: Vec<String>,
        records_only: bool,
    ) -> Result<Vec<proto::GroupLag>, Status> {
        if group_ids.is_empty() {
            return Ok(Vec::new());
        }
        let request = proto::GroupLagRequest { group_ids, records_only };
        let mut groups = admin.group_lag(request).await?.into_inner().groups;
        groups.retain_mut(|group| {
            group.partitions.retain(|row| row.topic == topic);
            self.is_complete &=
                group.error.is_none() && group.partitions.iter().all(|row| row.error.is_none());
            !group.partitions.is_empty()
        });
        Ok(groups)
    }
}

/// `None` if the group has no position in the partition.
fn loss(row: &proto::PartitionLag, start: i64, is_queue: bool) -> Option<i64> {
    let (unread, end) = (row.lag_records? + row.held_records, row.log_end_offset?);
    if !is_queue {
        return Some((start - (end - unread)).max(0));
    }
    // A queue's unfinished jobs lie anywhere from its oldest one on, and its lag lacks the delayed ones.
    let delayed = row.queue.as_ref().map_or(0, |window| window.delayed_records);
    let oldest = row.committed_offset().max(row.log_start_offset());
    Some((start - oldest).clamp(0, unread + delayed + (start - end).max(0)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_loses_the_unread_records_before_the_new_start() {
        let row = proto::PartitionLag {
            committed_offset: Some(4),
            log_start_offset: Some(2),
            log_end_offset: Some(10),
            lag_records: Some(5),
            ..Default::default()
        };
        let losses = |is_queue| [3, 5, 7, 10, 12].map(|start| loss(&row, start, is_queue).unwrap());
        assert_eq!(losses(false), [0, 0, 2, 5, 7], "offset 4 is a marker");
        assert_eq!(losses(true), [0, 1, 3, 5, 7], "one job is finished");
        assert_eq!(loss(&proto::PartitionLag::default(), 7, false), None);
    }
}
