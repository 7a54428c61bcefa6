//! Real processes for tests: the server as a user would start it, and the clients that users bring.
//!
//! Nothing in here reaches into the server: a [`Server`] is the compiled program on loopback with a data directory of its own, to be
//! killed and started again; a [`Cluster`] is several of them with a network that can be broken in between; [`Client`] and [`Grpcurl`] are
//! other people's client libraries behind small command-line programs (`clients/README.md`). A tool that is not installed makes its test [skip](skip()) with a recorded reason, or fail where nothing may be
//! skipped.

mod apache_kafka;
mod client;
pub mod cluster;
pub mod cluster_loop;
pub mod container_run;
pub mod containers;
mod crash;
pub mod documents;
pub mod failover;
mod folder;
mod grpcurl;
pub mod http2;
mod kafka_tools;
mod kill_loop;
mod load;
mod machine_faults;
pub mod members;
pub mod network;
mod node;
mod operator;
mod ports;
#[cfg(target_os = "linux")]
pub mod power_loop;
mod process;
mod rate;
mod record_line;
pub mod s3;
pub mod scaling;
pub mod secure;
mod server;
mod skip;
mod small_disk;
mod steady;
#[cfg(target_os = "linux")]
mod throttle;
mod transaction_loop;
mod upgrade;
mod wait;
mod watched;
pub mod wire;

pub use apache_kafka::{ApacheKafka, KafkaRelease};
pub use client::{
    Client, Library, browser, clients_directory, helm, kcat, promtool, sample_program, ss,
    syslog_ng,
};
pub use cluster::{Cluster, Shape};
pub use cluster_loop::{Plan, Trouble, cluster_loop, under_load};
pub use container_run::Step;
pub use folder::Folder;
pub use grpcurl::Grpcurl;
pub use kafka_tools::KafkaTools;
pub use kill_loop::{Report, kill_loop};
pub use load::careless::under_careless_writer;
pub use machine_faults::MachineFaults;
pub use operator::Operator;
pub use ports::reserve_port;
pub use process::{
    Finished, Running, finish, finish_repeatable, finish_within, with_open_files_max,
};
pub use rate::Rate;
pub use record_line::{RecordLine, sample};
pub use server::Server;
pub use skip::skip;
pub use small_disk::{FileSystem, Frozen, SmallDisk};
pub use steady::SteadyLoad;
pub use thalweg_checker::{self as checker, history, incompressible};
pub use thalweg_dice::Dice;
#[cfg(target_os = "linux")]
pub use throttle::Throttle;
pub use transaction_loop::{Program, TransactionReport, transaction_loop};
pub use upgrade::{Extent, Release, WayBack, rolling_upgrade};
pub use wait::{too_slow, wait_repeatable, wait_until};
pub use watched::Watched;
