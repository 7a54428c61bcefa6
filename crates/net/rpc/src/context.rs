//! The caller and the deadline of a call, as a service reads them from its request.

use std::sync::Arc;

use thalweg_types::Caller;

use crate::deadline::{Deadline, deadline_of};

/// Who calls, and how long it waits. Cheap to clone.
#[derive(Debug, Clone)]
pub struct CallContext {
    /// The connection's, or that of this call's own login.
    pub caller: Arc<Caller>,
    pub deadline: Deadline,
}

/// The context that the server gave a request. A request that passed no server has [`Caller::local`] and no deadline.
pub fn context_of<T>(request: &tonic::Request<T>) -> CallContext {
    let caller = request.extensions().get::<Arc<Caller>>().cloned();
    let caller = caller.unwrap_or_else(|| Arc::new(Caller::local()));
    CallContext { caller, deadline: deadline_of(request) }
}
