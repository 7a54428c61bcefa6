//! `__consumer_offsets` stays small with the cleaner's default settings. `THALWEG_BIN` names another program to test.

pub(crate) mod commits;
mod growth;
mod takeover;

pub(crate) const OFFSETS: &str = "__consumer_offsets";

/// All groups share one partition.
const ONE_PARTITION: (&str, &str) = ("broker.offsets_topic_partitions", "1");
