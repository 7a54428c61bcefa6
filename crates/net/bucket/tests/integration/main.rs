//! A bucket as its callers see it: in memory, in a directory and on a real S3 server.

mod conformance;
mod directory;
mod memory;
mod opening;
mod s3;
