//! Partitions' archives in a bucket.
