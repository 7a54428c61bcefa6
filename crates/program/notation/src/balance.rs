//! The brokers' shares of the load, and the progress of moves.

use std::collections::BTreeMap;

use thalweg_proto::admin::v1::{BrokerLoad, DescribeBalanceResponse, MoveProgress};

use crate::amounts::{age, bytes, counted};

/// A broker's part of all brokers' load, from 0 to 1. It is `None` if there is no such load.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Shares {
    pub bytes: Option<f64>,
    pub traffic: Option<f64>,
}

impl Shares {
    pub fn of(node_id: i32, all: &[BrokerLoad]) -> Self {
        let own = all.iter().find(|load| load.node_id == node_id);
        let share = |amount: fn(&BrokerLoad) -> u64| {
            let total: f64 = all.iter().map(|load| amount(load) as f64).sum();
            own.filter(|_| total > 0.0).map(|own| amount(own) as f64 / total)
        };
        Self { bytes: share(|load| load.size_bytes), traffic: share(traffic) }
    }
}

/// Bytes a second that are written to a broker's replicas or read from them.
pub fn traffic(load: &BrokerLoad) -> u64 {
    load.write_bytes_per_second.saturating_add(load.read_bytes_per_second)
}

/// The moves in progress, by topic and partition.
pub fn moves(balance: &DescribeBalanceResponse) -> BTreeMap<(&str, i32), &MoveProgress> {
    let named = balance.moves.iter().filter_map(|one| Some((one.partition.as_ref()?, one)));
    named.map(|(name, one)| ((name.topic.as_str(), name.partition), one)).collect()
}

/// An estimate, so it has no fractions of a second.
pub fn time_left(seconds: u64) -> String {
    match seconds {
        ..60 => format!("{seconds}s"),
        _ => age(Some(i64::try_from(seconds).unwrap_or(i64::MAX).saturating_mul(1_000))),
    }
}

/// `2 moves in progress, 7 waiting, 1.20 GB to copy, about 3m 5s left`. `None` if no move runs or waits.
pub fn progress(balance: &DescribeBalanceResponse) -> Option<String> {
    if balance.moves.is_empty() && balance.waiting_count == 0 {
        return None;
    }
    let moves = match (counted(balance.moves.len(), "move"), balance.waiting_count) {
        (running, 0) => format!("{running} in progress"),
        // This is also seen between two rounds of moves, where "0 in progress" would look stuck.
        (_, waiting) if balance.moves.is_empty() => {
            format!("{} planned", counted(waiting, "move"))
        }
        (running, waiting) => format!("{running} in progress, {waiting} waiting"),
    };
    let parts = [
        Some(moves),
        (balance.bytes_left > 0).then(|| format!("{} to copy", bytes(balance.bytes_left))),
        balance.throttle_bytes_per_second.map(|rate| format!("throttled to {}/s", bytes(rate))),
        balance.seconds_left.map(|seconds| format!("about {} left", time_left(seconds))),
    ];
    Some(parts.into_iter().flatten().collect::<Vec<_>>().join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_is_unknown_where_nothing_is_shared() {
        let load = |node_id, size_bytes| BrokerLoad { node_id, size_bytes, ..Default::default() };
        let mut all = [load(1, 30), load(2, 10)];
        assert_eq!(Shares::of(1, &all), Shares { bytes: Some(0.75), traffic: None });
        assert_eq!(Shares::of(3, &all), Shares::default());
        (all[0].write_bytes_per_second, all[1].read_bytes_per_second) = (1, 3);
        assert_eq!(Shares::of(1, &all).traffic, Some(0.25));
    }

    #[test]
    fn progress_names_only_what_is_known() {
        let mut balance = DescribeBalanceResponse::default();
        assert_eq!(progress(&balance), None);
        balance.moves.push(MoveProgress::default());
        assert_eq!(progress(&balance).unwrap(), "1 move in progress");
        (balance.waiting_count, balance.bytes_left, balance.seconds_left) = (7, 1_200, Some(185));
        let expected = "1 move in progress, 7 waiting, 1.20 kB to copy, about 3m 5s left";
        assert_eq!(progress(&balance).unwrap(), expected);
        balance.moves.clear();
        assert!(progress(&balance).unwrap().starts_with("7 moves planned, 1.20 kB"));
    }
}
