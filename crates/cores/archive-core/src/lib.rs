//! The rules and formats of a partition's archive in a bucket.

pub mod layout;
pub mod replica;
pub mod sweep;
