//! Takes the edge's place on other systems than Linux, which lack `splice`.

use std::io;

use async_trait::async_trait;
use thalweg_settings::Loaded;

use super::error::StartError;
use super::node::{Announce, Composition};

pub(super) struct Edge;

#[async_trait(?Send)]
impl Composition for Edge {
    async fn start(_: &Loaded, _: Announce<'_>) -> Result<Self, StartError> {
        let reason = "the edge runs only on Linux; run it in a container, or connect to a gateway";
        Err(io::Error::new(io::ErrorKind::Unsupported, reason).into())
    }

    async fn shutdown(self: Box<Self>) {}
}
