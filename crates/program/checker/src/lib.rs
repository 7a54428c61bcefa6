//! Judges what clients wrote and read. `thalweg cluster test` and the tests with real processes share it.
//!
//! | module | job |
//! |---|---|
//! | [`history`] | what clients did and saw, and the values that they write |
//! | `records` | finds lost, doubled and reordered records |
//! | `transactions` | finds torn transactions, and reads of open or aborted ones |
//! | `verdict` | the result |
//! | `filling` | bytes that do not compress |

mod filling;
pub mod history;
mod records;
mod transactions;
mod verdict;

pub use filling::incompressible;
pub use records::check;
pub use transactions::check_transactions;
pub use verdict::{Kind, Verdict, Violation};
