//! Consumer groups over the Kafka protocol: one group per rebalance protocol, each with one member on every client host.
//!
//! Members find their coordinator, join, commit and fetch offsets, and sometimes leave. [`History`] judges what they saw.

mod classic;
mod consumer;
mod history;
mod link;
mod member;

use futures_util::future::try_join_all;

use crate::kafka::Bootstrap;
use crate::pace::{LAST_TIME_MAX, now, pause_between};
use crate::topics::{self, Topic};
use crate::trace::Trace;
use classic::Classic;
use consumer::Consumer;
pub(crate) use history::History;
use link::Link;
use member::Member;

/// Session and rebalance timeout: shorter than many faults, so that members are evicted.
pub(crate) const MEMBER_TIMEOUT_MS: u16 = 2_000;

/// The topic that the groups subscribe to. It has a partition for every member.
const TOPIC: &Topic = &topics::ALL[0];

/// The groups' names, which hash to different partitions of the offsets topic.
const CLASSIC: &str = "classic-0";
const CONSUMER: &str = "consumer-1";

/// Runs the members on client `number` until each has committed after the faults ended.
pub(crate) async fn work(
    number: u32,
    bootstrap: &Bootstrap,
    history: &History,
    trace: &Trace,
) -> turmoil::Result {
    let link = |group| Link::new(group, format!("member-{number}"), bootstrap, history, trace);
    tokio::try_join!(
        Member::<Classic>::new(link(CLASSIC)).run(),
        Member::<Consumer>::new(link(CONSUMER)).run()
    )?;
    Ok(())
}

/// Fetches every group's offsets once more, after all members have ended.
pub(crate) async fn read_all(
    bootstrap: &Bootstrap,
    history: &History,
    trace: &Trace,
) -> turmoil::Result {
    let until = now() + LAST_TIME_MAX;
    let read = async |group| {
        let mut link = Link::new(group, "last".to_owned(), bootstrap, history, trace);
        while let Err(code) = link.fetch_offsets().await {
            if now() >= until {
                return Err(format!(
                    "V6: cannot fetch the offsets of {group} after the faults: {code}"
                ));
            }
            link.handle_error(code);
            pause_between(100, 300).await;
        }
        Ok(())
    };
    try_join_all([CLASSIC, CONSUMER].map(read)).await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_groups_can_have_different_coordinators() {
        let count = topics::OFFSETS.partitions;
        let partition = |group| thalweg_types::coordinator_partition(group, count);
        assert_ne!(partition(CLASSIC), partition(CONSUMER));
    }
}
