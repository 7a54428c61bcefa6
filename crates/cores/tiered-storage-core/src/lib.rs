//! The rules and formats of a partition's remote log in a bucket.

pub mod broken;
pub mod compaction;
pub mod entry;
pub mod footer;
pub mod format;
pub mod gc;
pub mod layout;
pub mod manifest;
pub mod merge;
pub mod page;
pub mod rebuild;
pub mod replica;
pub mod retention;
pub mod run;
pub mod time;
pub mod upload;
