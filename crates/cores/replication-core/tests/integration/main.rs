//! The rules on one replica, and whole lives of a partition.

mod lives;
mod rules;
