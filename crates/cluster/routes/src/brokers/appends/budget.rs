//! One memory budget for all batches that have no response yet.
//!
//! The batches for one broker may use half of what the other brokers leave free, so an unresponsive broker exhausts only its own share.

use std::collections::HashMap;

use thalweg_rpc::Error;
use thalweg_types::{ErrorCode, NodeId};

#[derive(Debug)]
pub(super) struct Budget {
    bytes_max: usize,
    bytes: usize,
    by_node: HashMap<NodeId, usize>,
}

impl Budget {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self { bytes_max, bytes: 0, by_node: HashMap::new() }
    }

    pub(super) fn take(&mut self, node: NodeId, bytes: usize) -> Result<(), Error> {
        let (held, share) = self.share(node);
        if held + bytes > share {
            let message =
                format!("the gateway's buffer for broker {node} is full: {held} bytes are pending");
            return Err(Error::new(ErrorCode::ThrottlingQuotaExceeded, message).not_applied());
        }
        self.bytes += bytes;
        self.by_node.insert(node, held + bytes);
        Ok(())
    }

    /// Writers that can wait fill only half of a broker's share. The rest is for those that would be refused.
    pub(super) fn has_room(&self, node: NodeId, bytes: usize) -> bool {
        let (held, share) = self.share(node);
        held + bytes <= if held == 0 { share } else { share / 2 }
    }

    /// What a broker's batches take, and the most that they may take.
    fn share(&self, node: NodeId) -> (usize, usize) {
        let held = self.by_node.get(&node).copied().unwrap_or(0);
        (held, self.bytes_max.saturating_sub(self.bytes - held) / 2)
    }

    pub(super) fn give_back(&mut self, node: NodeId, bytes: usize) {
        self.bytes = self.bytes.saturating_sub(bytes);
        if let Some(held) = self.by_node.get_mut(&node) {
            *held = held.saturating_sub(bytes);
            if *held == 0 {
                self.by_node.remove(&node);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_broker_cannot_use_up_what_the_others_need() {
        let mut budget = Budget::new(1000);
        assert_eq!([500, 501].map(|bytes| budget.has_room(NodeId(1), bytes)), [true, false]);
        budget.take(NodeId(1), 200).unwrap();
        assert_eq!([50, 51].map(|bytes| budget.has_room(NodeId(1), bytes)), [true, false]);
        budget.take(NodeId(1), 300).unwrap();
        assert_eq!(budget.take(NodeId(1), 1).unwrap_err().code, ErrorCode::ThrottlingQuotaExceeded);
        budget.take(NodeId(2), 250).unwrap();
        assert!(budget.take(NodeId(2), 1).is_err());

        budget.give_back(NodeId(1), 500);
        budget.take(NodeId(2), 250).unwrap();
        budget.give_back(NodeId(2), 500);
        assert_eq!((budget.bytes, budget.by_node.len()), (0, 0));
    }
}
