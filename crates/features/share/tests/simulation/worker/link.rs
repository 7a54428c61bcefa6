//! A worker's connection to one node. It reports the worker's requests and their answers to the checker.

use std::time::Duration;

use async_trait::async_trait;
use thalweg_record::{Batches, DecompressLimits, records};
use thalweg_share::SharePartitionManager;
use thalweg_share_core::{
    AckType, Acquisition, Leaders, ShareAnswer, ShareCall, ShareError, ShareMemberId,
};
use thalweg_types::{GroupId, TopicIdPartition};

use crate::checker::Call;
use crate::world::{Sim, World, index};

pub(super) struct Link<'a> {
    pub(super) sim: &'a Sim,
    pub(super) manager: &'a SharePartitionManager,
    pub(super) node: usize,
    pub(super) member_id: ShareMemberId,
}

/// Ends a call for the checker, also if the worker cancels it.
struct UnderWay<'a>(&'a Sim, ShareMemberId);

impl Drop for UnderWay<'_> {
    fn drop(&mut self) {
        self.0.with(|world| world.checker.call_ended(self.1));
    }
}

#[async_trait]
impl Leaders for Link<'_> {
    async fn share(&self, call: ShareCall) -> ShareAnswer {
        let began = self.sim.with(|world| {
            self.say(world, &call);
            world.ms()
        });
        let _under_way = UnderWay(self.sim, self.member_id);
        let budget = call.acquire.as_ref().map(|acquire| acquire.budget);
        let answer = self.manager.share(call).await;
        self.sim.with(|world| {
            let call = Call { member_id: self.member_id, began, ended: world.ms() };
            for result in &answer.ack_results {
                hear_result(world, call, result);
            }
            let mut count = 0;
            for (at, acquisition) in &answer.acquisitions {
                let Ok(acquisition) = acquisition else { continue };
                count += self.hear_acquisition(world, call, index(*at), acquisition);
            }
            budget.iter().for_each(|budget| world.checker.filled(*budget, count));
        });
        answer
    }

    async fn await_share(&self, group: &GroupId, partitions: &[TopicIdPartition], wait: Duration) {
        self.manager.await_share(group, partitions, wait).await;
    }
}

impl Link<'_> {
    fn say(&self, world: &mut World, call: &ShareCall) {
        for entry in &call.acknowledgements {
            world.note("acknowledgement", format_args!("to node {}: {entry:?}", self.node));
            let (checker, replica) = world.checker_at(self.node, index(entry.at));
            checker.entry_sent(entry, replica);
        }
    }

    /// Returns the number of records.
    fn hear_acquisition(
        &self,
        world: &mut World,
        call: Call,
        partition: usize,
        acquisition: &Acquisition,
    ) -> u32 {
        world.checker.served(partition, world.producer.written.len());
        if acquisition.is_empty() {
            return 0;
        }
        let reader = (tokio::task::id(), partition);
        let load_id = world.readers.iter().find(|it| it.0 == reader).expect("it has read").1;
        let mut sent = Vec::new();
        for batch in acquisition.batches.iter().flat_map(|slice| Batches::new(slice)) {
            let (header, batch) = batch.expect("a whole batch");
            let decoded = records(batch, &DecompressLimits::default()).expect("a sound batch");
            for record in decoded.iter().flatten().filter(|_| !header.attributes.is_control()) {
                sent.extend(world.producer.find(record.value).map(|it| (record.offset.0, it)));
            }
        }
        let mut count = 0;
        for range in &acquisition.ranges {
            for offset in range.first.0..=range.last.0 {
                let record = sent.iter().find(|it| it.0 == offset).map(|it| it.1);
                let is_stale = self.node != world.leader;
                let event =
                    if is_stale { "acquisition by a replaced leader" } else { "acquisition" };
                let deliveries = range.deliveries;
                world.note(event, format_args!("{record:?} {call:?} {load_id:?} #{deliveries}"));
                match record {
                    Some(it) => world.checker.acquired(call, load_id, &it, deliveries, &world.logs),
                    None => {
                        world.checker.fail(format!("offset {offset} is acquired, but not sent"))
                    }
                }
                count += 1;
            }
        }
        count
    }
}

fn hear_result(world: &mut World, call: Call, result: &Result<(), ShareError>) {
    for (record, kind) in world.checker.entry_answered(call, result) {
        let event = match (result, kind) {
            (Err(_), _) => "refused acknowledgement",
            (Ok(()), AckType::Accept) => "acceptance",
            (Ok(()), AckType::Renew) => "renewal",
            (Ok(()), _) => "release or rejection",
        };
        world.note(event, format_args!("{record:?} {call:?} {result:?}"));
    }
}
