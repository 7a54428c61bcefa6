//! The users that clients authenticate as, read from the latest metadata.

use std::sync::Arc;

use thalweg_login::Users;
use thalweg_metadata_feed::Feed;
use thalweg_types::{ScramCredential, ScramMechanism};

#[derive(Debug, Clone)]
pub struct ClusterUsers(pub Feed);

impl Users for ClusterUsers {
    fn credential(&self, name: &str, mechanism: ScramMechanism) -> Option<Arc<ScramCredential>> {
        self.0.with_image(|image| image.credential(name, mechanism).cloned())
    }

    fn salt_secret(&self) -> Option<Vec<u8>> {
        self.0.with_image(|image| image.salt_secret().map(<[u8]>::to_vec))
    }
}
