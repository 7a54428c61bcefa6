//! A worker's connection to one node. It reports the worker's requests and their answers to the checker.

use std::time::Duration;

use async_trait::async_trait;
use thalweg_record::{Batches, DecompressLimits, records};
use thalweg_share::SharePartitionManager;
use thalweg_share_core::{
    Ack, AckType, Acquisition, Leaders, ShareAnswer, ShareCall, ShareError, ShareMemberId,
};
use thalweg_types::{ErrorCode, GroupId, TopicIdPartition};

use crate::checker::{Call, LoadId};
use crate::log::{Log, Written};
use crate::world::{Sim, World, index};

pub(super) struct Link<'a> {
    pub(super) sim: &'a Sim,
    pub(super) manager: &'a SharePartitionManager,
    pub(super) node: usize,
    pub(super) member_id: ShareMemberId,
}

/// One entry of acknowledgements, with the records that the node had at its offsets.
struct Said {
    partition: usize,
    /// The load that the node had when the call began. `writer` is the one that the coordinator had.
    load_id: LoadId,
    writer: LoadId,
    acks: Vec<(Written, AckType)>,
    /// The member's records at those offsets that only the rightful leader had. The node gets them if it is elected during the call.
    acks_if_elected: Vec<(Written, AckType)>,
}

#[async_trait]
impl Leaders for Link<'_> {
    async fn share(&self, call: ShareCall) -> ShareAnswer {
        let (began, said) = self.sim.with(|world| (world.ms(), self.say(world, &call)));
        let budget = call.acquire.as_ref().map(|acquire| acquire.budget);
        let answer = self.manager.share(call).await;
        self.sim.with(|world| {
            let call = Call { member_id: self.member_id, began, ended: world.ms() };
            for (said, result) in said.iter().zip(&answer.ack_results) {
                self.hear_result(world, call, said, result);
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
    fn say(&self, world: &mut World, call: &ShareCall) -> Vec<Said> {
        let said = call.acknowledgements.iter().map(|acknowledgement| {
            world.note(
                "acknowledgement",
                format_args!("to node {}: {acknowledgement:?}", self.node),
            );
            let partition = index(acknowledgement.at);
            let named = |logs: &[Log]| records_named(&acknowledgement.acks, &logs[partition]);
            let acks = world.logs_of(self.node).map(named).unwrap_or_default();
            let mut acks_if_elected = named(&world.logs);
            acks_if_elected.retain(|(record, _)| {
                world.checker.has_acquired(self.member_id, record)
                    && acks.iter().all(|it| it.0.id != record.id)
            });
            for (record, kind) in acks.iter().chain(&acks_if_elected) {
                world.checker.sent(self.member_id, record, kind);
            }
            acknowledgement
                .session_end
                .iter()
                .for_each(|it| world.checker.session_ended(self.member_id, *it));
            let load_id = world.nodes[self.node].load_ids[partition];
            Said {
                partition,
                load_id,
                writer: world.checker.writer(partition),
                acks,
                acks_if_elected,
            }
        });
        said.collect()
    }

    fn hear_result(
        &self,
        world: &mut World,
        call: Call,
        said: &Said,
        result: &Result<(), ShareError>,
    ) {
        let load_ids = said.load_id..=world.nodes[self.node].load_ids[said.partition];
        for (record, kind) in &said.acks {
            let event = match (result, kind) {
                (Err(_), _) => "refused acknowledgement",
                (Ok(()), AckType::Accept) => "acceptance",
                (Ok(()), AckType::Renew) => "renewal",
                (Ok(()), _) => "release or rejection",
            };
            world.note(event, format_args!("{record:?} {call:?} {load_ids:?} {result:?}"));
            if result.is_ok() && *kind == AckType::Renew {
                world.checker.renewed(*load_ids.end(), said.writer);
            }
            let may_mean_another = load_ids.start() != load_ids.end()
                && said.acks_if_elected.iter().any(|it| it.0.offset == record.offset);
            if result.is_ok() && !may_mean_another {
                world.checker.acknowledged(call, &load_ids, record, kind);
            }
        }
        // After any other error the outcome is unknown.
        if result.as_ref().is_err_and(|error| error.code == ErrorCode::InvalidRecordState) {
            for (record, kind) in said.acks.iter().chain(&said.acks_if_elected) {
                world.checker.refused(record, kind);
            }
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

fn records_named(acks: &[Ack], log: &Log) -> Vec<(Written, AckType)> {
    let named = acks.iter().flat_map(|ack| {
        (ack.first.0..=ack.last.0).filter_map(|it| Some((*log.at(it)?, ack.kind.clone())))
    });
    named.collect()
}
