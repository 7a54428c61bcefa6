//! The rules on one replica. `thalweg-sim` and `thalweg-model` test whole partitions.

mod rules;
