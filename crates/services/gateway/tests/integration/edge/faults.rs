//! The real coordinators, with faults on demand.

use std::collections::VecDeque;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use thalweg_kafka::messages::{ConsumerGroupDescribeRequest, DescribeGroupsRequest};
use thalweg_kafka::{ApiKey, Request, Response};
use thalweg_routes::{ClientRef, CoordinatorKey, CoordinatorPort, RoutedCoordinators};
use thalweg_rpc::Error;
use thalweg_types::{Caller, ErrorCode, NodeId, ProducerEpoch, ProducerId};

/// What happens to one call.
#[derive(Clone)]
pub(crate) enum Fault {
    /// It gets this response and reaches no coordinator.
    Answer(Box<Response>),
    /// It ends in this error and reaches no coordinator.
    Fail(Error),
    /// The coordinator serves it, and the response is lost.
    LoseAnswer,
}

type Edit = Box<dyn Fn(&mut Response) + Send>;

pub(crate) struct Coordinators {
    real: RoutedCoordinators,
    /// For the next calls, one each.
    pub(crate) faults: Mutex<VecDeque<Fault>>,
    /// Changes each response of a coordinator.
    pub(crate) edit: Mutex<Edit>,
    /// Another coordinator, which does not answer.
    pub(crate) lost: Mutex<Option<NodeId>>,
    pub(crate) calls: Mutex<Vec<ApiKey>>,
}

impl Coordinators {
    pub(crate) fn new(real: RoutedCoordinators) -> Self {
        let (faults, lost, calls) = Default::default();
        Self { real, faults, edit: Mutex::new(Box::new(|_| {})), lost, calls }
    }

    pub(crate) fn inject(&self, faults: impl IntoIterator<Item = Fault>) {
        self.faults.lock().extend(faults);
    }

    pub(crate) fn script(&self, responses: impl IntoIterator<Item = impl Into<Response>>) {
        self.inject(responses.into_iter().map(|one| Fault::Answer(Box::new(one.into()))));
    }

    /// Asks a group's coordinator as the client `app` at 10.0.0.1, without faults.
    pub(crate) async fn ask(
        &self,
        group: &str,
        request: impl Into<Request>,
        version: i16,
    ) -> Response {
        let client = ClientRef::new("app", "10.0.0.1", Caller::local().into());
        self.real.call(CoordinatorKey::Group(group), client, request.into(), version).await.unwrap()
    }

    /// Of the group `g`, whatever its type.
    pub(crate) async fn member_count(&self) -> usize {
        let ids = || vec!["g".into()];
        let consumer = ConsumerGroupDescribeRequest { group_ids: ids(), ..Default::default() };
        let classic = DescribeGroupsRequest { groups: ids(), ..Default::default() };
        match (self.ask("g", consumer, 0).await, self.ask("g", classic, 5).await) {
            (Response::ConsumerGroupDescribe(consumer), Response::DescribeGroups(classic)) => {
                consumer.groups[0].members.len() + classic.groups[0].members.len()
            }
            other => panic!("{other:?}"),
        }
    }
}

impl CoordinatorPort for Coordinators {
    fn call<'a>(
        &'a self,
        key: CoordinatorKey<'a>,
        client: ClientRef,
        request: Request,
        version: i16,
    ) -> BoxFuture<'a, Result<Response, Error>> {
        self.calls.lock().push(request.api_key());
        let fault = self.faults.lock().pop_front();
        Box::pin(async move {
            match fault {
                Some(Fault::Answer(response)) => Ok(*response),
                Some(Fault::Fail(error)) => Err(error),
                Some(Fault::LoseAnswer) => {
                    self.real.call(key, client, request, version).await?;
                    Err(Error::from(ErrorCode::NetworkException).outcome_unknown())
                }
                None => {
                    let mut response = self.real.call(key, client, request, version).await?;
                    self.edit.lock()(&mut response);
                    Ok(response)
                }
            }
        })
    }

    fn call_each(
        &self,
        client: ClientRef,
        request: Request,
        version: i16,
    ) -> BoxFuture<'_, Vec<(NodeId, Result<Response, Error>)>> {
        Box::pin(async move {
            let mut answers = self.real.call_each(client, request, version).await;
            let lost = *self.lost.lock();
            answers.extend(lost.map(|node| (node, Err(ErrorCode::NetworkException.into()))));
            answers
        })
    }

    fn abort_transaction<'a>(
        &'a self,
        id: &'a str,
        seen: Option<(ProducerId, ProducerEpoch)>,
        client: ClientRef,
    ) -> BoxFuture<'a, Result<(), Error>> {
        self.real.abort_transaction(id, seen, client)
    }
}
