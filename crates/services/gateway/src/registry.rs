//! The Registry service: schemas by subject and by id.
//!
//! | module | job |
//! |---|---|
//! | `changes` | registers, deletes, alters settings and reserves ids: decide, check, append |
//! | `questions` | answers from this gateway's copy |
//! | `parsing` | parses and compares schemas, off the runtime's threads |
//! | `matching` | finds the version that a text is another spelling of |
//! | `records` | decodes and encodes keys and values |
//! | `rights` | finds the topic whose ACLs apply to a subject |

mod changes;
mod matching;
mod parsing;
mod questions;
mod records;
mod rights;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::{MappedRwLockReadGuard, RwLockReadGuard};
use thalweg_access::Rights;
use thalweg_controller_client::ControllerClient;
use thalweg_proto::registry::v1 as proto;
use thalweg_registry_core::{Id, Refusal, State, Stored};
use thalweg_registry_feed::RegistryFeed;
use thalweg_rpc::{CallContext, Error, REGISTRY_CODE_HEADER, context_of};
use thalweg_types::ErrorCode;
use tonic::{Request, Response, Status};

use crate::shared::{Shared, processors};
use crate::turns::{Abandoned, Turns};
pub(crate) use records::{decoders, on_the_wire};

/// Long enough for a new leader of the registry's topic.
const WAIT_MAX: Duration = Duration::from_secs(10);

pub(crate) struct Registry {
    shared: Arc<Shared>,
    feed: RegistryFeed,
    cache: parsing::Cache,
    likenesses: matching::Likenesses,
    /// One append is in flight, so that this gateway's own changes do not outdate each other.
    writing: Turns,
    threads: Turns,
}

/// Implements `thalweg.registry.v1.Registry`.
pub(crate) struct RegistryService(pub(crate) Arc<Registry>);

/// One call of the service.
#[derive(Clone, Copy)]
struct Call<'a> {
    registry: &'a Arc<Registry>,
    context: &'a CallContext,
}

/// The status of a call that the registry refuses, or that fails otherwise.
struct Failure(Status);

type Answer<T> = Result<T, Failure>;

macro_rules! methods {
    ($($method:ident($request:ident) -> $response:ident = $answer:path;)*) => {
        #[tonic::async_trait]
        impl proto::registry_server::Registry for RegistryService {
            $(async fn $method(
                &self,
                request: Request<proto::$request>,
            ) -> Result<Response<proto::$response>, Status> {
                let call = Call { registry: &self.0, context: &context_of(&request) };
                $answer(call, request.into_inner()).await.map(Response::new).map_err(|it| it.0)
            })*
        }
    };
}

methods! {
    register_schema(RegisterSchemaRequest) -> RegisterSchemaResponse = changes::register;
    delete_versions(DeleteVersionsRequest) -> DeleteVersionsResponse = changes::delete;
    alter_settings(AlterSettingsRequest) -> AlterSettingsResponse = changes::alter_settings;
    reserve_ids(ReserveIdsRequest) -> ReserveIdsResponse = changes::reserve_ids;
    look_up_schema(LookUpSchemaRequest) -> LookUpSchemaResponse = questions::look_up;
    check_schema(CheckSchemaRequest) -> CheckSchemaResponse = questions::check;
    get_schema(GetSchemaRequest) -> GetSchemaResponse = questions::get;
    list_subjects(ListSubjectsRequest) -> ListSubjectsResponse = questions::subjects;
    list_versions(ListVersionsRequest) -> ListVersionsResponse = questions::versions;
    describe_settings(DescribeSettingsRequest) -> DescribeSettingsResponse = questions::settings;
    decode_records(DecodeRecordsRequest) -> DecodeRecordsResponse = records::decode;
    encode_json(EncodeJsonRequest) -> EncodeJsonResponse = records::encode;
}

/// Keeps the copy current until the gateway stops.
pub(crate) async fn follow(registry: Arc<Registry>) {
    tokio::select! {
        never = registry.feed.follow() => never,
        () = registry.shared.stopped() => {}
    }
}

impl Registry {
    /// `controller` does not report to the audit log: the registry's topic is not a change that a client made.
    pub(crate) fn new(shared: Arc<Shared>, controller: ControllerClient) -> Self {
        let feed = RegistryFeed::new(thalweg_registry_feed::Parts {
            feed: shared.feed.clone(),
            controller,
            brokers: Arc::clone(&shared.broker),
            keeps_texts: true,
        });
        Self {
            feed,
            shared,
            cache: parsing::Cache::default(),
            likenesses: matching::Likenesses::default(),
            writing: Turns::one_at_a_time(),
            threads: Turns::with_spare((processors() / 2).max(2)),
        }
    }

    /// Catches up only briefly, so that records are still decoded with the known schemas while the registry's topic is down.
    pub(crate) async fn prepare_to_decode(&self) {
        if self.feed.has_topic() {
            self.feed.catch_up_briefly().await;
        }
    }

    /// Of this gateway's copy. Hold the guard only briefly.
    fn state(&self) -> MappedRwLockReadGuard<'_, State> {
        RwLockReadGuard::map(self.feed.copy(), |copy| &copy.state)
    }

    /// Empty for an unknown id.
    fn stored(&self, id: Id) -> Arc<Stored> {
        self.state().schema(id).cloned().unwrap_or_default()
    }
}

impl<'a> Call<'a> {
    fn rights(self) -> Result<Rights<'a>, Error> {
        self.registry.shared.rights(self.context)
    }

    /// How long to wait. It ends before the caller's deadline, so that there is time to return the reason for a failure.
    fn patience(self) -> Duration {
        WAIT_MAX.min(self.context.deadline.remaining() / 10 * 9)
    }

    async fn catch_up(self) -> Result<(), Error> {
        self.registry.feed.catch_up(self.patience()).await
    }

    async fn off_thread<T: Send + 'static>(
        self,
        work: impl FnOnce(&Registry, &Abandoned) -> Answer<T> + Send + 'static,
    ) -> Answer<T> {
        let (registry, caller) = (Arc::clone(self.registry), &self.context.caller);
        self.registry.threads.run(caller, move |abandoned| work(&registry, abandoned)).await?
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self(error.into())
    }
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        let code = match refusal.code() {
            40401..=40403 => ErrorCode::ResourceNotFound,
            42201..=42204 | 42208 => ErrorCode::InvalidRequest,
            _ => ErrorCode::PolicyViolation,
        };
        let mut status = Status::from(Error::new(code, refusal.to_string()).not_applied());
        status.metadata_mut().insert(REGISTRY_CODE_HEADER, refusal.code().into());
        Self(status)
    }
}
