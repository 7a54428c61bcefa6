//! Faults of the whole cluster. The faults of single calls are in `host.rs`, and those of workers in `worker.rs`.

use std::sync::Arc;

use thalweg_dice::Dice;
use thalweg_kafka::Response;
use thalweg_kafka::messages::AlterShareGroupOffsetsRequest;
use thalweg_kafka::messages::alter_share_group_offsets::{AskedPartition, AskedTopic};
use thalweg_types::{IsolationLevel, Offset};

use crate::coordinator;
use crate::world::{GROUP, NODES, Sim, TOPIC, World, pause};

/// Returns when the time is over and no reset is under way.
pub(crate) async fn afflict(sim: &Arc<Sim>, mut dice: Dice, until_ms: i64) {
    let pause_ms_max = dice.pick(&[3_000, 6_000, 12_000]);
    while sim.with(|world| world.ms()) < until_ms {
        pause(dice.within(0..pause_ms_max)).await;
        let (ms, span) = (sim.with(|world| world.ms()), dice.within(500..18_000) as i64);
        match dice.within(0..100) {
            0..35 => elect(sim, &mut dice, false),
            35..47 => elect(sim, &mut dice, true),
            47..60 => sim.with(World::move_coordinator),
            60..66 => sim.with(|world| world.coordinator_away_until = ms + span),
            66..79 => sim.with(|world| world.dead_letters_fail_until = ms + span),
            79..84 => sim.with(|world| world.leases_in_doubt_until = ms + span / 3),
            84..93 => sim.with(|world| delete_records(world, &mut dice)),
            _ => reset(sim, &mut dice).await,
        }
    }
}

pub(crate) fn heal(sim: &Sim) {
    sim.with(|world| {
        world.note("healing", format_args!(""));
        world.is_healed = true;
        for node in world.nodes.iter_mut().filter(|node| node.stale_logs.is_some()) {
            node.epoch = None;
        }
    });
    sim.news.notify_waiters();
}

/// The same node may win again. Another one that has lost learns of it late.
fn elect(sim: &Arc<Sim>, dice: &mut Dice, is_unclean: bool) {
    let (loser, lost_epoch) = sim.with(|world| {
        let lost = (world.leader, world.epoch);
        world.nodes[world.leader].stale_logs = Some(world.logs.clone());
        (world.leader, world.epoch.0) = (dice.index(NODES), world.epoch.0 + 1);
        let (leader, epoch) = (world.leader, world.epoch);
        world.note("election", format_args!("node {leader} leads in epoch {epoch}"));
        (world.nodes[leader].epoch, world.nodes[leader].stale_logs) = (Some(epoch), None);
        for partition in 0..world.logs.len() {
            if is_unclean && world.logs[partition].truncate(1 + dice.index(6)) {
                let end = world.logs[partition].end;
                world.note("truncation", format_args!("partition {partition} ends at {end}"));
            }
            world.logs[partition].begin_epoch(epoch);
        }
        lost
    });
    sim.news.notify_waiters();
    let (sim, ms) = (Arc::clone(sim), dice.pick(&[0, 500, 5_000, 30_000]));
    tokio::spawn(async move {
        pause(ms).await;
        sim.with(|world| world.nodes[loser].epoch.take_if(|epoch| *epoch == lost_epoch));
        sim.news.notify_waiters();
    });
}

fn delete_records(world: &mut World, dice: &mut Dice) {
    let partition = dice.index(world.logs.len());
    let log = &mut world.logs[partition];
    let Some(record) = log.records.get(dice.index(log.records.len() + 1)) else { return };
    let start = record.offset.clamp(log.start, log.readable_end(IsolationLevel::ReadCommitted));
    log.start = start;
    world.note("retention", format_args!("partition {partition} starts at {start}"));
}

/// As an operator does it: stops the workers, and tries until the coordinator agrees.
async fn reset(sim: &Sim, dice: &mut Dice) {
    sim.with(|world| world.is_resetting = true);
    let _empty = sim.membership.write().await;
    let partitions = sim.with(|world| {
        let partitions = world.logs.iter().zip(0..).map(|(log, partition_index)| {
            let record = log.records.get(dice.index(log.records.len() + 1));
            let offset = record.map_or(log.end, |it| it.offset);
            AskedPartition { partition_index, start_offset: dice.pick(&[offset, Offset::NONE.0]) }
        });
        partitions.collect()
    });
    let request = AlterShareGroupOffsetsRequest {
        group_id: GROUP.into(),
        topics: vec![AskedTopic { topic_name: TOPIC.into(), partitions }],
    };
    while !matches!(
        coordinator::ask(sim, request.clone().into()).await,
        Response::AlterShareGroupOffsets(answer) if answer.error_code == 0
    ) {}
    sim.with(|world| {
        world.note("reset", format_args!("{:?}", request.topics));
        world.is_resetting = false;
    });
}
