//! The producer. It sends each call once, because the network repeats it as often as a retry would.

use thalweg_txn_core::Producer;
use thalweg_types::TransactionProtocol::{V1, V2};
use thalweg_types::TransactionResult;

use super::partition::Batch;
use super::scope::Scope;
use super::state::{Call, Reply};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Client {
    pub(super) attempt: usize,
    pub(super) producer: Producer,
    sequences: [i32; 2],
    /// By partition.
    is_unacknowledged: [bool; 2],
    phase: Phase,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Phase {
    Writing,
    /// For the coordinator's answer to this call.
    Waiting(Call),
    Done,
    Fenced,
}

impl Client {
    /// Also returns the calls of its first transaction.
    pub(super) fn new(producer: Producer, scope: &Scope) -> (Self, Vec<Call>) {
        let (sequences, is_unacknowledged) = Default::default();
        let mut client =
            Self { attempt: 0, producer, sequences, is_unacknowledged, phase: Phase::Done };
        let calls = client.begin(scope);
        (client, calls)
    }

    pub(super) fn may_end(&self, result: TransactionResult) -> bool {
        self.phase == Phase::Writing && (result == TransactionResult::Abort || self.is_flushed())
    }

    pub(super) fn end(&mut self, result: TransactionResult) -> Vec<Call> {
        self.ask(Call::End(self.attempt, self.producer, result))
    }

    pub(super) fn awaits(&self, reply: &Reply) -> bool {
        match *reply {
            Reply::Written(at, batch) => {
                self.phase == Phase::Writing
                    && batch.attempt == self.attempt
                    && self.is_unacknowledged[at]
            }
            Reply::Granted(call, _) | Reply::Refused(call) => self.phase == Phase::Waiting(call),
            Reply::Marked(..) => false,
        }
    }

    /// Returns the calls that follow from a reply that it [awaits](Self::awaits).
    pub(super) fn handle(&mut self, reply: Reply, scope: &Scope) -> Vec<Call> {
        match reply {
            Reply::Written(at, _) => self.is_unacknowledged[at] = false,
            Reply::Granted(Call::Add(..), _) => return self.write(scope),
            // A batch without an answer leaves the sequence in doubt, which only a new epoch ends (KIP-360).
            Reply::Granted(Call::End(..), _) if scope.protocol == V1 && !self.is_flushed() => {
                return self.ask(Call::Init(self.producer));
            }
            Reply::Granted(call, next) => {
                if matches!(call, Call::Init(_)) || scope.protocol == V2 {
                    (self.producer, self.sequences) = (next, [0; 2]);
                }
                self.attempt += 1;
                return self.begin(scope);
            }
            Reply::Refused(Call::Init(_)) => self.phase = Phase::Fenced,
            Reply::Refused(_) => return self.ask(Call::Init(self.producer)),
            Reply::Marked(..) => {}
        }
        Vec::new()
    }

    pub(super) fn is_fenced(&self) -> bool {
        self.phase == Phase::Fenced
    }

    fn begin(&mut self, scope: &Scope) -> Vec<Call> {
        self.is_unacknowledged = [false; 2];
        if self.attempt == scope.writes.len() {
            self.phase = Phase::Done;
            return Vec::new();
        }
        match scope.protocol {
            V1 => self.ask(Call::Add(self.attempt, self.producer)),
            V2 => self.write(scope),
        }
    }

    fn write(&mut self, scope: &Scope) -> Vec<Call> {
        self.phase = Phase::Writing;
        let writes = scope.writes[self.attempt];
        let call = |&at: &usize| {
            let batch = Batch {
                attempt: self.attempt,
                producer: self.producer,
                sequence: self.sequences[at],
            };
            self.sequences[at] += 1;
            self.is_unacknowledged[at] = true;
            Call::Batch(at, batch)
        };
        writes.iter().map(call).collect()
    }

    fn ask(&mut self, call: Call) -> Vec<Call> {
        self.phase = Phase::Waiting(call);
        vec![call]
    }

    fn is_flushed(&self) -> bool {
        self.is_unacknowledged == [false; 2]
    }
}
