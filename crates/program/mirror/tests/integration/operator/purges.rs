//! A Streams application purges its repartition topic here, while its offsets cannot go back.

use std::future::pending;

use thalweg_env::Clock as _;
use thalweg_mirror::{Chosen, Conflict, Promote};
use thalweg_mirror_core::Direction;
use thalweg_mirror_core::round::Committed;
use thalweg_types::{LeaderEpoch, Offset, TopicName, TransactionResult};
use tokio::time::sleep;

use super::commands::run;
use super::{Operator, SETTLING, tell};
use crate::programs::{READER, begin_transaction, write_astray};
use crate::world::{OUTPUT, Side, World, first_partition};

const PURGED: &str = "reader-by-key-repartition";

/// Random steps would need a fourth topic in every run to get here.
pub(crate) fn purge() -> Result<(), String> {
    tell(0, async |operator| operator.purge().await)
}

impl Operator {
    async fn purge(&mut self) -> Result<(), String> {
        self.with_programs(|_, world| {
            world.create_at_source(PURGED);
            (0..6).for_each(|_| write_astray(world, PURGED));
            commit(world, Side::Source, Offset(1));
            world.judge.handed_over.insert(READER);
        });
        self.start_copier(0);
        sleep(SETTLING / 4).await;
        let (clusters, reader) = (&self.clusters, [READER.to_owned()].into());
        let options = Promote { writes_back: true, producers_stopped: true };
        clusters.promote(&Chosen::All, options, &run(), pending()).await.unwrap();
        clusters.sync(&reader, Direction::Forward, Conflict::Refuse, &run()).await.unwrap();

        let writer = begin_transaction(&mut self.world.lock(), OUTPUT);
        commit(&mut self.world.lock(), Side::Here, Offset(4));
        self.purge_here(3, 1).await?;
        self.with_programs(|_, world| {
            let now = world.clock.now();
            world[Side::Here].first_log(OUTPUT).mark(writer, TransactionResult::Commit, now);
        });
        self.purge_here(3, 3).await?;

        let output = Chosen::Named([TopicName::new(OUTPUT).unwrap()].into());
        clusters.finish(&output, false, &run()).await.unwrap();
        self.purge_here(4, 3).await
    }

    async fn purge_here(&self, start: i64, expected: i64) -> Result<(), String> {
        self.world.lock()[Side::Here].first_log(PURGED).core.move_log_start(Offset(start));
        sleep(SETTLING).await;
        let world = &mut *self.world.lock();
        world.judge_always()?;
        match world[Side::Source].first_log(PURGED).bounds().start {
            found if found == Offset(expected) => Ok(()),
            found => Err(format!("N8: the source's log starts at {found}, not at {expected}")),
        }
    }
}

fn commit(world: &mut World, side: Side, offset: Offset) {
    let committed = Committed { offset, leader_epoch: LeaderEpoch::NONE, metadata: String::new() };
    world[side].group(READER).offsets.insert(first_partition(PURGED), committed);
}
