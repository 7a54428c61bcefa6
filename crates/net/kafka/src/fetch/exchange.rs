//! One Fetch request within its session (KIP-227). The server [begins](Sessions::begin) it, reads the session's partitions, and
//! [answers](Exchange::answer).

use std::time::Instant;

use thalweg_types::{ErrorCode, IsolationLevel};

use super::sessions::{Lent, NEW_SESSION, NO_SESSION, WITHOUT_SESSION};
use super::{Call, FetchSession, Sessions};
use crate::messages::fetch::PartitionData;
use crate::messages::{FetchRequest, FetchResponse};

/// A request that has been applied to its session and is not answered yet.
#[derive(Debug)]
pub struct Exchange<'a, C: Call>(Kind<'a, C>);

#[derive(Debug)]
enum Kind<'a, C: Call> {
    /// Names everything that the client reads, and is answered with everything. `keep_in` is set if the client wants a session.
    Full { session: FetchSession<C>, by_id: bool, keep_in: Option<&'a Sessions<C>> },
    /// The request names only changes, and the response has only the partitions that have changed.
    Incremental(Lent<'a, C>),
}

impl<C: Call> Sessions<C> {
    /// Applies a request to its session. A full request closes the session that it names.
    ///
    /// # Errors
    ///
    /// The response, if there is nothing to read: the request is refused, or it leaves its session empty.
    pub fn begin(
        &self,
        request: &FetchRequest,
        version: i16,
        fetch_bytes_max: usize,
    ) -> Result<Exchange<'_, C>, FetchResponse> {
        if request.replica_id >= 0 || request.replica_state.replica_id >= 0 {
            // Followers do not replicate over this listener; a client that poses as one must not move anything.
            return Err(refuse_all(ErrorCode::ClusterAuthorizationFailed));
        }
        let isolation = IsolationLevel::from_wire(request.isolation_level)
            .ok_or_else(|| refuse_all(ErrorCode::InvalidRequest))?;
        let by_id = version >= FetchRequest::TOPIC_IDS_FROM;
        let (id, epoch) = (request.session_id, request.session_epoch);
        if matches!(epoch, NEW_SESSION | WITHOUT_SESSION) {
            if id != NO_SESSION {
                self.close(id);
            }
            let mut session = FetchSession::default();
            session.update(request, by_id, isolation, fetch_bytes_max);
            let keep_in = (epoch == NEW_SESSION).then_some(self);
            return Ok(Exchange(Kind::Full { session, by_id, keep_in }));
        }
        let mut lent = self.lend(id, epoch, by_id, Instant::now()).map_err(refuse_all)?;
        let session = lent.session();
        session.update(request, by_id, isolation, fetch_bytes_max);
        session.forget(&request.forgotten_topics_data, by_id);
        if session.partition_count() == 0 {
            lent.close();
            return Err(FetchResponse::default());
        }
        Ok(Exchange(Kind::Incremental(lent)))
    }
}

impl<C: Call> Exchange<'_, C> {
    pub fn session(&mut self) -> &mut FetchSession<C> {
        match &mut self.0 {
            Kind::Full { session, .. } => session,
            Kind::Incremental(lent) => lent.session(),
        }
    }

    /// `fetched` has one result for each partition of the session, in its order. `None` stands for the same as in the last response.
    pub fn answer(
        mut self,
        fetched: impl IntoIterator<Item: Into<Option<PartitionData>>>,
    ) -> FetchResponse {
        let is_full = matches!(self.0, Kind::Full { .. });
        let responses = self.session().answer(fetched, is_full);
        let session_id = match self.0 {
            Kind::Full { session, by_id, keep_in } => {
                keep_in.map_or(NO_SESSION, |sessions| sessions.keep(session, by_id, Instant::now()))
            }
            Kind::Incremental(lent) => lent.id(),
        };
        FetchResponse { session_id, responses, ..Default::default() }
    }
}

fn refuse_all(code: ErrorCode) -> FetchResponse {
    FetchResponse { error_code: code.code(), ..Default::default() }
}
