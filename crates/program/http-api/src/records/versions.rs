//! Writes a body that has a request id once, although its schemas have got new versions since an earlier attempt.
//!
//! Replicas know a request by its encoded bytes. With a new version of the value's schema, a repeat looks like other records under a used
//! id. With one of the key's, it may even go to another partition. So the body is also looked up as earlier versions encode it: always for
//! the key, and for the value only when the id turns out to be used.

use thalweg_proto::producer::v1::{ProduceRequest, Record};
use thalweg_rpc::Error;
use thalweg_types::ErrorCode;
use tonic::Code;

use super::encode::Encoding;
use super::fates::{self, Called, Fates};
use crate::gateway::Gateway;
use crate::problem::Problem;

/// Earlier versions of each schema that are tried.
const VERSIONS_BACK_MAX: i32 = 8;

struct Writing<'a> {
    gateway: &'a Gateway,
    request: ProduceRequest,
    /// As they were sent.
    records: Vec<Record>,
    encoding: Encoding,
    /// How many earlier versions the key and the value may have had.
    steps_max: [i32; 2],
    /// The positions of the records that have not been found.
    open: Vec<usize>,
    fates: Fates,
    /// Some records were found, but have been deleted, so they could not be compared.
    gone: Option<Error>,
}

pub(super) async fn write(
    gateway: &Gateway,
    request: ProduceRequest,
    mut encoding: Encoding,
    records: Vec<Record>,
) -> Result<Fates, Problem> {
    let steps_max =
        encoding.takes_latest().map(|is_latest| i32::from(is_latest) * VERSIONS_BACK_MAX);
    let mut latest = records.clone();
    encoding.apply(gateway, &mut latest).await?;
    let (open, fates) = ((0..records.len()).collect(), Fates::new(records.len()));
    let mut writing =
        Writing { gateway, request, records, encoding, steps_max, open, fates, gone: None };
    for key_steps in 1..=steps_max[0] {
        writing.find([key_steps, 0]).await?;
    }
    while !writing.open.is_empty() {
        let (sent, called) =
            (writing.open.clone(), writing.call(writing.open_of(&latest), false).await);
        if is_taken(&called) {
            writing.note_stored(&called);
            writing.find([0, 1]).await?;
            // The rest is sent once more, and is then stored or gets its own error.
            if writing.open.len() < sent.len() {
                continue;
            }
        }
        writing.fates.note(called, &sent);
        break;
    }
    match writing.gone {
        Some(error) if writing.fates.status().1.is_none() => Err(error.into()),
        _ => Ok(writing.fates),
    }
}

impl Writing<'_> {
    /// Looks the open records up with these earlier versions, and with still earlier ones of the value while their id is used.
    async fn find(&mut self, [key_steps, value_steps]: [i32; 2]) -> Result<(), Problem> {
        for value_steps in value_steps..=self.steps_max[1] {
            let earlier = self.encoding.before([key_steps, value_steps]);
            let Some(mut encoding) = earlier.filter(|_| !self.open.is_empty()) else { break };
            let mut records = self.open_of(&self.records);
            match encoding.apply(self.gateway, &mut records).await {
                Ok(()) => {}
                Err(problem) if problem.error.retriable => return Err(problem),
                // The version is deleted, or the records do not fit it.
                Err(_) => continue,
            }
            let called = self.call(records, true).await;
            if let Some(error) = errors(&called).find(|error| error.retriable) {
                return Err(error.into());
            }
            self.note_stored(&called);
            if !is_taken(&called) {
                break;
            }
        }
        Ok(())
    }

    fn open_of(&self, records: &[Record]) -> Vec<Record> {
        self.open.iter().map(|at| records[*at].clone()).collect()
    }

    async fn call(&self, records: Vec<Record>, is_look_up: bool) -> Called {
        Called::produce(self.gateway, self.request.clone(), records, is_look_up).await
    }

    /// Closes the records that a call with the open ones has stored or found.
    fn note_stored(&mut self, called: &Called) {
        let mut is_stored = vec![false; self.open.len()];
        for batch in &called.batches {
            match batch.error.clone().map(Error::from_detail) {
                None => self.fates.note_batch(batch, &self.open),
                Some(error) if error.code == ErrorCode::DuplicateSequenceNumber => {
                    self.gone = Some(Error { status: Some(Code::AlreadyExists), ..error });
                }
                Some(_) => continue,
            }
            fates::indexes(batch).for_each(|index| is_stored[index] = true);
        }
        let mut is_stored = is_stored.into_iter();
        self.open.retain(|_| is_stored.next() == Some(false));
    }
}

/// Of each batch, or else of the call.
fn errors(called: &Called) -> impl Iterator<Item = Error> {
    let own = called.result.clone().err().filter(|_| called.batches.is_empty());
    called.batches.iter().filter_map(|batch| batch.error.clone()).map(Error::from_detail).chain(own)
}

/// Whether other bytes are stored under the request's id.
fn is_taken(called: &Called) -> bool {
    errors(called).any(|error| error.code == ErrorCode::DuplicateResource)
}
