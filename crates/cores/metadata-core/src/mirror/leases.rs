//! Which copier may write a topic back (N8). Kafka has no conditional append, so two writers would shift every offset.
//! Likewise, which command may bring its late records over (N7), because two would each append them.
//!
//! The leases live in the active controller's memory. A new one assumes that each way back has a holder whom it does not know.

use std::collections::BTreeMap;

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::{ControllerEpoch, Moment, TopicId};

use crate::image::Image;

/// A holder begins no write in the second half of this time, so that its last request has ended before another copier begins.
pub const WAY_BACK_LEASE_MS: u64 = 30_000;

#[derive(Debug, Default)]
pub struct WayBackLeases {
    tenure: Option<ControllerEpoch>,
    /// The holder, if it is known, and the lease's end.
    held: BTreeMap<TopicId, (Option<u64>, Moment)>,
    /// An entry outlives its end, so that a slow holder can go on if nobody came in between.
    rescues: BTreeMap<TopicId, (u64, Moment)>,
}

impl WayBackLeases {
    /// Grants or renews the leases of `wanted`, and returns those that `copier` now holds. Each topic comes with whether the copier
    /// believes that it holds the lease still.
    pub fn claim(
        &mut self,
        image: &Image,
        copier: u64,
        wanted: &[(TopicId, bool)],
        now: Moment,
    ) -> Vec<TopicId> {
        let until = now.saturating_add_ms(WAY_BACK_LEASE_MS);
        self.follow_tenure(image, until);
        self.held.retain(|_, (_, end)| now < *end);
        let mut granted = Vec::new();
        for &(topic, is_renewal) in wanted {
            let is_free = match self.held.get(&topic) {
                Some((Some(holder), _)) => *holder == copier || mutant!(Mutant::M98),
                Some((None, _)) => is_renewal,
                None => true,
            };
            if is_free && image.mirror(topic).is_some_and(|mirror| mirror.writes_back) {
                self.held.insert(topic, (Some(copier), until));
                granted.push(topic);
            }
        }
        granted
    }

    /// The same for a rescue, which gets all its topics or none. With none `wanted`, it gives them up.
    pub fn claim_rescue(
        &mut self,
        image: &Image,
        command: u64,
        wanted: &[(TopicId, bool)],
        now: Moment,
    ) -> Vec<TopicId> {
        let until = now.saturating_add_ms(WAY_BACK_LEASE_MS);
        self.follow_tenure(image, until);
        self.rescues.retain(|topic, (holder, _)| {
            image.mirror(*topic).is_some() && !(wanted.is_empty() && *holder == command)
        });
        let is_free = |&(topic, is_renewal): &(TopicId, bool)| match self.rescues.get(&topic) {
            Some(&(holder, end)) => holder == command || (!is_renewal && end <= now),
            None => !is_renewal,
        };
        if !wanted.iter().all(is_free) {
            return Vec::new();
        }
        self.rescues.extend(wanted.iter().map(|(topic, _)| (*topic, (command, until))));
        wanted.iter().map(|(topic, _)| *topic).collect()
    }

    fn follow_tenure(&mut self, image: &Image, until: Moment) {
        let tenure = Some(image.position().controller_epoch);
        if std::mem::replace(&mut self.tenure, tenure) != tenure {
            let written = image.mirrors().filter(|(_, mirror)| mirror.writes_back);
            self.held = written.map(|(topic, _)| (topic.id, (None, until))).collect();
            self.rescues.clear();
        }
    }
}
