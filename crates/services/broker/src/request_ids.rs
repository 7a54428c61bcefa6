//! Appends a batch that has a request id (ADR 58).
//!
//! The log recognises repeats. This adds the two checks that need more than one log: that the batch was routed by the topic's present
//! number of partitions (P5), and that the broker has memory for another id.

use std::cmp::Ordering;

use thalweg_record::RequestId;
use thalweg_types::{Acks, Offset};

use crate::broker::Broker;
use crate::error::{AppendError, RequestIdError};
use crate::partition::{Checked, Condition, Partition, Pending};

impl Broker {
    pub(crate) async fn append_request(
        &self,
        partition: &Partition,
        checked: Checked,
        acks: Acks,
        partition_count: u32,
        expected_offset: Option<Offset>,
    ) -> Result<Pending, AppendError> {
        let id = checked.header().request_id().ok_or(RequestIdError::Missing)?;
        let admit = || self.admit_request(partition, id, partition_count, expected_offset);
        let _permit = self.admission.enter().await?;
        let Checked { batch, produced, timeline, .. } = checked;
        let condition = Condition::Request { partition_count, expected_offset };
        partition.append_admitted(batch, &produced, acks, Some(&condition), timeline, admit)
    }

    /// Both checks, under the partition's lock.
    pub(crate) fn admit_request(
        &self,
        partition: &Partition,
        id: RequestId,
        partition_count: u32,
        expected_offset: Option<Offset>,
    ) -> Result<(), AppendError> {
        self.check_partition_count(partition, partition_count)?;
        let (is_new, own_count) = partition.log().inspect(|log| {
            let requests = log.producers().requests();
            let is_in_place = expected_offset.is_none_or(|it| it == log.offsets().log_end());
            (is_in_place && requests.get(id).is_none(), requests.len() - requests.overdue_count())
        });
        if is_new { Ok(self.producer_budget.admit_request(own_count)?) } else { Ok(()) }
    }

    /// This runs under the partition's lock. So once a gateway that knows of new partitions has looked for a request here in vain, a
    /// slower gateway cannot store it here any more.
    fn check_partition_count(&self, partition: &Partition, given: u32) -> Result<(), AppendError> {
        let topic_id = partition.id().topic_id;
        let count =
            self.feed.with_image(|image| image.topic_by_id(topic_id).map(|it| it.partitions.len()));
        let count = count.filter(|_| given > 0).unwrap_or(given as usize);
        match (given as usize).cmp(&count) {
            Ordering::Less => Err(RequestIdError::TopicHasGrown { given, count }.into()),
            Ordering::Greater => Err(RequestIdError::GrowthUnknown { given, count }.into()),
            Ordering::Equal => Ok(()),
        }
    }
}
