//! Transactions as operators see them. A producer's calls are in `producer::transactions`.
//!
//! | question | file |
//! |---|---|
//! | what do the coordinators know? | `describe.rs` |
//! | who holds back readers? | `blocking.rs` |
//! | what may an operator abort? | `abort.rs` |

pub(crate) mod abort;
pub(crate) mod blocking;
pub(crate) mod describe;

use thalweg_rpc::Error;
use thalweg_types::TRANSACTIONAL_ID_BYTES_MAX;

use crate::convert;

/// Validates a transactional id.
pub(crate) fn transactional_id(id: &str) -> Result<&str, Error> {
    convert::ensure(!id.is_empty(), "transactional_id must not be empty")?;
    convert::at_most(
        "the size of transactional_id in bytes",
        id.len(),
        TRANSACTIONAL_ID_BYTES_MAX,
    )?;
    Ok(id)
}
