//! The group's coordinator: the real core and its translation, over a log whose uncommitted end a move can lose.

use bytes::Bytes;
use thalweg_group_core::request::ListGroups;
use thalweg_group_core::response::ListedGroups;
use thalweg_group_core::{
    Client, GroupCall, GroupConfig, Groups, Record, Refusal, Request, Response, Token, TopicFacts,
    Topics, record, share,
};
use thalweg_kafka_coordination::{Cores, answer_group_call};
use thalweg_txn_core as transactions;
use thalweg_txn_core::response::{Described, Listed};
use thalweg_types::{
    ErrorCode, GroupId, Offset, TopicId, TopicName, TopicPartition, TransactionProtocol,
    TransactionalId, Uuid,
};

use crate::checker::LoadId;
use crate::world::{Sim, TOPIC, TOPIC_ID, World, pause, topic};

pub(crate) struct Coordinator {
    core: Groups,
    topics: OneTopic,
    log: Vec<(Bytes, Option<Bytes>)>,
    committed: usize,
    moves: u64,
    calls: u64,
}

struct OneTopic(TopicFacts);

impl Coordinator {
    pub(crate) fn new(partitions: usize) -> Self {
        Self {
            core: Groups::new(GroupConfig::default()),
            topics: OneTopic(TopicFacts { id: TOPIC_ID, partitions: partitions as i32 }),
            log: Vec::new(),
            committed: 0,
            moves: 0,
            calls: 0,
        }
    }
}

pub(crate) async fn ask(sim: &Sim, request: thalweg_kafka::Request) -> thalweg_kafka::Response {
    Box::pin(answer_group_call(sim, 0, request)).await.expect("a call about groups")
}

impl World {
    /// The next coordinator has all committed records, and any beginning of the others.
    pub(crate) fn move_coordinator(&mut self) {
        let Coordinator { committed, ref log, .. } = self.coordinator;
        let appended = log.len();
        let kept = committed + self.dice.index(appended - committed + 1);
        let is_broken = committed < kept && kept < appended;
        let event = if is_broken { "broken append" } else { "coordinator move" };
        self.note(event, format_args!("{kept} of {appended} records are kept"));
        self.commit(kept);
        let now = self.now();
        let Coordinator { core, topics, log, moves, .. } = &mut self.coordinator;
        log.truncate(kept);
        *moves += 1;
        *core = Groups::new(GroupConfig::default());
        log.iter().for_each(|stored| core.replay(decode(stored)));
        log.extend(core.start(topics, now).records.iter().map(record::encode));
    }

    fn decide(&mut self, request: Request) -> Response {
        let now = self.now();
        let Coordinator { core, topics, log, calls, .. } = &mut self.coordinator;
        *calls += 1;
        // Ids that ascend tell the checker which of two loads is the later one.
        let fresh = Uuid::from_bytes(u128::from(*calls).to_be_bytes());
        if matches!(request, Request::Share(_, share::Request::AlterOffsets(_))) {
            self.checker.expect_reset(LoadId::of(fresh));
        }
        let client = Client { id: "node".into(), host: "simulation".into(), claim: None };
        let call = GroupCall { token: Token(*calls), client, fresh, request };
        let mut effects = core.handle(call, topics, now);
        log.extend(effects.records.iter().map(record::encode));
        effects.answers.pop().expect("share groups are answered at once").1
    }

    fn commit(&mut self, end: usize) {
        while self.coordinator.committed < end {
            let record = decode(&self.coordinator.log[self.coordinator.committed]);
            self.coordinator.committed += 1;
            if let Record::Share(_, record) = record {
                self.note("stored record", format_args!("{record:?}"));
                self.checker.stored(record, &self.logs);
            }
        }
    }
}

fn decode((key, value): &(Bytes, Option<Bytes>)) -> Record {
    record::decode(key, value.as_ref()).expect("the core's own record").expect("of a known kind")
}

impl Topics for OneTopic {
    fn topic(&self, name: &str) -> Option<TopicFacts> {
        (name == TOPIC).then_some(self.0)
    }

    fn name_of(&self, id: TopicId) -> Option<TopicName> {
        (id == TOPIC_ID).then(|| topic(TOPIC))
    }

    fn for_each_name(&self, visit: &mut dyn FnMut(&TopicName)) {
        visit(&topic(TOPIC));
    }
}

/// Loads, stores and resets need only the first two.
impl Cores for Sim {
    async fn ask_group(&self, _: &str, request: Request) -> Response {
        let (response, moves, end, commit_ms) = self.with(|world| {
            let response = world.decide(request);
            let Coordinator { moves, committed, ref log, .. } = world.coordinator;
            let end = log.len();
            if end > committed + 1 && world.is_unlucky() {
                world.move_coordinator();
            }
            (response, moves, end, world.dice.within(1..30))
        });
        pause(commit_ms).await;
        self.with(|world| {
            if world.coordinator.moves != moves {
                let error = ErrorCode::NotCoordinator;
                return Response::Share(Err(Refusal { error, message: String::new() }));
            }
            world.commit(end);
            response
        })
    }

    fn topic(&self, name: &str) -> Option<TopicFacts> {
        self.with(|world| world.coordinator.topics.topic(name))
    }

    async fn ask_groups(&self, _: Vec<GroupId>, _: fn(Vec<GroupId>) -> Request) -> Vec<Response> {
        unreachable!()
    }

    async fn list_groups(&self, _: ListGroups) -> ListedGroups {
        unreachable!()
    }

    fn group_operations(&self, _: bool) -> i32 {
        unreachable!()
    }

    async fn log_end(&self, _: TopicPartition) -> Option<Offset> {
        unreachable!()
    }

    async fn make_offsets_topic(&self) -> i32 {
        unreachable!()
    }

    fn offsets_partition(&self, _: &str) -> Option<TopicPartition> {
        unreachable!()
    }

    async fn ask_transaction(&self, _: transactions::Request) -> transactions::Response {
        unreachable!()
    }

    async fn verify(
        &self,
        _: TransactionalId,
        _: transactions::Producer,
        _: TopicPartition,
        _: TransactionProtocol,
    ) -> Result<(), ErrorCode> {
        unreachable!()
    }

    async fn describe_transactions(
        &self,
        _: Vec<TransactionalId>,
    ) -> Vec<(TransactionalId, Result<Described, transactions::Refusal>)> {
        unreachable!()
    }

    async fn list_transactions(&self, _: transactions::request::List) -> Result<Listed, ErrorCode> {
        unreachable!()
    }
}
