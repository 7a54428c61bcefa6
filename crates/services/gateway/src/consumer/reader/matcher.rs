//! A call's filter, and the schemas by which it reads records.

use std::sync::Arc;

use thalweg_filter::Filter;
use thalweg_proto::consumer::v1 as proto;
use thalweg_rpc::{CallContext, Error};

use crate::decode::{Matching, Purpose};
use crate::registry::{self, Registry};

pub(in crate::consumer) struct Matcher {
    filter: Arc<Filter>,
    purpose: Purpose,
    registry: Arc<Registry>,
    context: CallContext,
}

impl Matcher {
    /// `None` if every record matches, and none is to be decoded.
    pub(in crate::consumer) fn of(
        filter: Option<proto::RecordFilter>,
        purpose: Purpose,
        registry: &Arc<Registry>,
        context: &CallContext,
    ) -> Result<Option<Arc<Self>>, Error> {
        let given = filter.unwrap_or_default();
        if given == proto::RecordFilter::default() && purpose != Purpose::Showing {
            return Ok(None);
        }
        let filter = Filter::new(given.key.as_deref(), &given.contains, &given.expression)
            .map_err(|invalid| Error::invalid_request(invalid.to_string()))?;
        let filter = Arc::new(filter.or_decoded_key(given.or_decoded_key));
        let (registry, context) = (Arc::clone(registry), context.clone());
        Ok(Some(Arc::new(Self { filter, purpose, registry, context })))
    }

    /// Call it after records have come, because they may name a schema that this gateway has not seen yet.
    pub(super) async fn prepare(&self) {
        self.registry.prepare_to_decode().await;
    }

    /// For one fetch, so that a long stream follows the schemas and its client's permissions.
    pub(super) fn matching(&self) -> Matching {
        let decoders = registry::decoders(&self.registry, &self.context);
        Matching { filter: Arc::clone(&self.filter), decoders, purpose: self.purpose }
    }
}
