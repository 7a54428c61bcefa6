//! Whether a node has seen this image's history, or another.

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::{DirId, IncarnationId, NodeId};

use super::Image;
use crate::error::Error;
use crate::lineage::{Descent, Lineage, Seen};

impl Image {
    pub fn lineage(&self) -> &Lineage {
        &self.lineage
    }

    /// The history and position of a node that has applied this image.
    pub fn seen(&self) -> Seen {
        self.lineage.seen_at(self.position.index)
    }

    /// The process that was last registered with this disk.
    pub fn last_incarnation(&self, dir_id: DirId) -> Option<IncarnationId> {
        Some(self.node(self.node_id_of(dir_id)?)?.incarnation)
    }

    /// Whether this image is the one that was `seen`, or a successor of it.
    pub fn has_passed(&self, seen: Seen) -> bool {
        self.lineage.contains(self.position.index, seen) || mutant!(Mutant::M48)
    }

    /// C6: refuses a running node that has seen what this image lacks. Only the active controller's image can tell.
    pub fn check_seen(&self, seen: Seen) -> Result<(), Error> {
        if self.has_passed(seen) { Ok(()) } else { Err(Error::NodeOutlivedMetadata) }
    }

    /// How the disk of `node` relates to this image's history. `node` is `None` if the disk is new.
    pub fn descent(&self, node: Option<NodeId>, seen: Seen) -> Descent {
        let Lineage { recoveries, compared, .. } = &*self.lineage;
        match node {
            None => Descent::Known,
            Some(node) if compared.contains(&(node, seen)) => Descent::Known,
            Some(_) if seen.recoveries < *recoveries => Descent::Sidelined,
            Some(_) if seen.recoveries == *recoveries && self.has_passed(seen) => Descent::Known,
            Some(_) => Descent::Ahead,
        }
    }
}
