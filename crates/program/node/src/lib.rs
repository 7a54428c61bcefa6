//! The services wired into nodes: all four in one (`standalone`), one each, or the edge. A test starts one with [`Node::start`].
//!
//! | read | for |
//! |---|---|
//! | `process`, `signals` | what a process adds to a node: settings, logs, signals, exit code |
//! | `standalone`, `controller`, `broker`, `coordinator`, `gateway`, `edge` | which parts run in it, in which order they start and stop |
//! | `data_dir` | who owns a data directory; `data_dir::slot` for brokers that share a volume |
//! | `stand_in` | further brokers in one container, after a start with too few |
//! | `gateway_memory` | every share of a gateway's memory, and their sum |
//! | `private`, `secrecy` | what other accounts of the machine, and clients without a login, must not see |
//! | `tls` | loading and reloading certificates |
//! | the others | the parts: a machine, listeners, logins |

mod audit;
mod balancer_metrics;
mod broker;
mod broker_port;
mod bucket;
mod clock;
mod console;
mod controller;
mod coordination;
mod coordinator;
mod data_dir;
#[cfg_attr(not(target_os = "linux"), path = "edge/absent.rs")]
mod edge;
mod error;
mod force_quorum;
mod gateway;
mod gateway_memory;
mod http_api;
mod kafka;
mod kafka_metrics;
mod log_dir;
mod logins;
mod machine;
mod node;
mod nodes;
mod open_files;
mod operations;
mod private;
pub mod process;
mod rack_metrics;
mod secrecy;
pub mod signals;
mod stand_in;
mod standalone;
mod tls;
mod unwritable;

pub use data_dir::{DataDirError, LOGS_DIR, METADATA_DIR};
pub use error::StartError;
pub use force_quorum::force_quorum;
pub use node::{Announce, Node};
pub use nodes::load_node_tls;
pub use process::run;
