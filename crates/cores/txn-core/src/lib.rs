//! The rules of the transaction coordinator: all decisions about the transactional ids of one partition of `__transaction_state`.
//!
//! ```text
//!              InitProducerId                    a partition is added
//!   (unknown) ───────────────► Empty ──────────────────────────────────► Ongoing
//!       ▲                       ▲ │                                       ▲   │ EndTxn, timeout,
//!       │ expiry                │ │ abort of nothing       a partition is │   │ InitProducerId,
//!       │ (also of Empty)       │ ▼                                 added │   ▼ operator
//!       └─────────────────── Complete* ───────────────────────────────────┘ Prepare*
//!                               ▲                                             │
//!                               └────────── all markers are committed ────────┘
//! ```
//!
//! [`Transactions`] applies each decision at once and returns [`Effects`]: records to append, and answers and orders that may leave when
//! those records are committed (X2, X3). If an append fails, the shell discards the core and replays the log. So there are no pending states.
//!
//! The core knows no topics. Its caller checks that a partition exists before it is added, and reports when a topic has been deleted.
//!
//! | question | file |
//! |---|---|
//! | what is stored, and in which bytes? | `transaction.rs`, `record.rs` |
//! | who gets which producer id and epoch? | `transactions/init.rs`, `stock.rs` |
//! | when does a partition belong to a transaction? | `transactions/add.rs` |
//! | who ends a transaction, and what is a repetition? | `transactions/end.rs` |
//! | when is a marker sent again? | `transactions/markers.rs` |
//! | what times out, expires or waits? | `transactions/deadlines.rs`, `waiting.rs` |
//! | what are the limits? | `config.rs` |

mod config;
mod effects;
pub mod record;
mod refusal;
pub mod request;
pub mod response;
mod stock;
mod table;
#[cfg(test)]
mod tests;
mod transaction;
mod transactions;
mod waiting;

pub use config::{ID_BYTES_MAX, TransactionConfig};
pub use effects::{Effects, Event, MarkerOutcome, Now, Order, Token, WriteMarker};
pub use record::Record;
pub use refusal::Refusal;
pub use request::Request;
pub use response::Response;
pub use transaction::{AbortCause, EPOCH_MAX, Producer, State, Transaction};
pub use transactions::{Counts, Totals, Transactions};
