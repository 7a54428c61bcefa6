//! The rules one by one, on a single replica whose log, metadata and peers the test plays.

mod bench;

mod compaction;
mod drain;
mod follower;
mod handshake;
mod high_watermark;
mod log_start;
mod membership;
mod replica;
