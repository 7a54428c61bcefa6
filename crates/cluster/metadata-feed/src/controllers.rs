//! Builds the channel that routes calls to the active controller.

use std::time::Duration;

use thalweg_rpc::{Dialer, InvalidEndpoints, LeaderChannel, LeaderOptions, Leaderless};

/// Calls that are safe to retry. They change nothing, or a lost response costs only a new session or some unused producer ids.
const REPEATABLE: &[&str] = &[
    "RegisterNode",
    "Heartbeat",
    "HoldSession",
    "AskTurn",
    "WatchMetadata",
    "AllocateProducerIds",
    "DescribeQuorum",
    "ReportUnfitReplicas",
    "MoveLogStarts",
    "RequestShutdown",
    "PlanMoves",
    "CheckMoves",
    "DescribeBalance",
    "Decommission",
    "Restore",
];

/// A channel for `thalweg.internal.controller.v1.Controller` that goes to the active one of several controllers, given by the addresses of
/// some of them (`host:port`). A call that ends without an answer is made again elsewhere if that does no harm; otherwise its outcome is
/// unknown, and the error says so. Must be called within a tokio runtime.
pub fn controllers_through(
    dialer: Dialer,
    endpoints: Vec<String>,
) -> Result<LeaderChannel, InvalidEndpoints> {
    let options = LeaderOptions {
        repeatable,
        leaderless,
        try_time_max: Duration::from_secs(2),
        ..LeaderOptions::default()
    };
    LeaderChannel::new(dialer, endpoints, options)
}

/// The same over plain connections.
pub fn controllers(endpoints: Vec<String>) -> Result<LeaderChannel, InvalidEndpoints> {
    controllers_through(Dialer::default(), endpoints)
}

/// A node's own calls wait, because it would only make them again. A client must hear at once that there is no quorum.
fn leaderless(path: &str) -> Leaderless {
    match path.rsplit('/').next().unwrap_or_default() {
        "RegisterNode" | "Heartbeat" => Leaderless::Probes,
        "HoldSession"
        | "WatchMetadata"
        | "AskTurn"
        | "AlterPartitions"
        | "ReportUnfitReplicas"
        | "MoveLogStarts"
        | "ChangeArchives" => Leaderless::Waits,
        "DescribeQuorum" => Leaderless::TriesBriefly,
        _ => Leaderless::Fails,
    }
}

fn repeatable(path: &str) -> bool {
    path.rsplit_once('/').is_some_and(|(_, method)| REPEATABLE.contains(&method))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_creates_something_is_not_repeated() {
        assert!(repeatable("/thalweg.internal.controller.v1.Controller/Heartbeat"));
        assert!(!repeatable("/thalweg.internal.controller.v1.Controller/CreateTopics"));
        assert!(!repeatable("/thalweg.internal.controller.v1.Controller/AddVoter"));
        assert!(!repeatable("/thalweg.internal.controller.v1.Controller/AlterPartitions"));
        assert!(!repeatable("Heartbeat"));
    }
}
