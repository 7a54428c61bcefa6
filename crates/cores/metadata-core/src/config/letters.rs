//! The rights to direct a group's dead letters, beyond AlterConfigs on the group.
//!
//! Brokers write the letters, so whoever names their topic writes there. Copies of records also show that topic's readers whatever the
//! group reads, now or later. No right on single topics can cover that.

use thalweg_types::access::Operation::{AlterConfigs, Write};
use thalweg_types::access::Right;

use super::queue::{COPIES_CONFIG, LETTERS_CONFIG};
use crate::image::Image;
use crate::record::ConfigResource;

impl Image {
    /// For a request that sets these configs of `group` to these values. Setting what is set already needs no further right.
    pub fn rights_to_direct_letters<'a>(
        &self,
        group: &str,
        settings: impl Iterator<Item = (&'a str, &'a str)>,
    ) -> Vec<Right<'a>> {
        let resource = ConfigResource::Group(group.into());
        let is_on = |value: &str| !value.trim().eq_ignore_ascii_case("false");
        let has_copies = self.config(&resource, COPIES_CONFIG).is_some_and(is_on);
        let present = self.config(&resource, LETTERS_CONFIG);
        let (mut rights, mut directs_copies) = (Vec::new(), false);
        for (name, value) in settings.map(|(name, value)| (name.trim(), value.trim())) {
            if name == LETTERS_CONFIG && !value.is_empty() && Some(value) != present {
                rights.push(Write.on_topic(value));
                directs_copies |= has_copies;
            }
            directs_copies |= name == COPIES_CONFIG && is_on(value) && !has_copies;
        }
        rights.extend(directs_copies.then(|| AlterConfigs.on_cluster()));
        rights
    }
}
