//! The planner and the balancer, on clusters whose brokers are only numbers.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod balancer;
mod cluster;
mod factors;
mod planner;
mod seeded;
mod simulator;
