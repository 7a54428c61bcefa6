//! A queue's counts count jobs wherever they are shown, and its bookkeeping is no user's group.

use serde_json::json;
use thalweg_kafka::messages::offset_delete::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use thalweg_kafka::messages::{
    DeleteGroupsRequest, DeleteGroupsResponse, ListGroupsRequest, ListGroupsResponse,
    OffsetDeleteRequest, OffsetDeleteResponse,
};
use thalweg_proto::producer::v1::producer_client::ProducerClient;
use thalweg_proto::producer::v1::{self as proto, TransactionResult};
use thalweg_proto::queue::v1::Verdict;
use thalweg_testkit::wire::Connection;
use thalweg_testkit::{Operator as _, Server, cluster, finish, wait_until};
use thalweg_types::ErrorCode;

use super::calls::{Queue, shown};
use super::due::{series, start};
use super::produce;

const PROGRESS: &str = "workers.dead-letters";
const STATES: [&str; 5] = ["waiting", "held", "delayed", "blocked", "dying"];

fn page(server: &Server, path: &str) -> String {
    cluster::get(server.http(), path).expect("it answers")
}

/// The command line and the console have these counts at once, and the metrics after their next look.
#[track_caller]
fn expect_jobs(server: &Server, [waiting, held, delayed, blocked]: [i64; 4]) {
    let (counts, due) = ([waiting, held, delayed, blocked, 0], waiting + held + blocked);
    let listed = server.json("queue list").remove(0);
    assert_eq!(json!(STATES.map(|state| &listed[state])), json!(counts));
    assert_eq!(super::lag(server, "workers"), Some(due));

    let list = page(server, "/queues");
    let cells = list.split("</td>").filter_map(|cell| cell.rsplit_once('>')?.1.parse().ok());
    // The first number is that of the workers.
    assert_eq!(Vec::<i64>::from_iter(cells.skip(1).take(4)), counts[..4], "{list}");

    wait_until("the metrics agree", || {
        let exported = |name: &str| series(server, name).pop().map(|(_, value)| value as i64);
        STATES.map(|state| exported(&format!("queue_{state}_jobs"))) == counts.map(Some)
            && exported("group_lag_records") == Some(due)
    });
}

/// Writes one job for each key.
fn transact(server: &Server, queue: &Queue<'_>, keys: &str, result: TransactionResult) {
    let record = |key: u8| with!(proto::Record { key: Some(vec![key].into()) });
    let records = proto::Records { records: keys.bytes().map(record).collect() };
    let ends = server.end_offset("workers", 0) + keys.len() as i64 + 1;
    let written = queue.runtime.block_on(async {
        let channel = thalweg_rpc::channel(&server.grpc().to_string()).expect("an address");
        let mut producer = ProducerClient::new(channel);
        let init = with!(proto::InitProducerRequest {
            transactional_id: "writer".into(),
            topics: vec!["workers".into()],
        });
        let token = producer.init_producer(init).await?.into_inner().producer_token;
        let request = with!(proto::ProduceRequest {
            topic: "workers".into(),
            payload: Some(proto::produce_request::Payload::Records(records)),
            producer_token: token.expect("it has topics"),
            request_number: 1,
        });
        let producer_token = producer.produce(request).await?.into_inner().producer_token;
        let end = with!(proto::EndTransactionRequest { producer_token, result: result.into() });
        producer.end_transaction(end).await
    });
    written.expect("the transaction ends");
    wait_until("its marker is written", || server.end_offset("workers", 0) == ends);
}

/// A queue whose only job is a dead letter.
fn with_dead_letter(server: &Server) -> Queue<'_> {
    server.ok("topic create workers --partitions 1");
    server.ok("queue create workers --topic workers --backoff 1h");
    let queue = Queue::new(server, "workers", "", &["a:0"]);
    assert_eq!(queue.settle(&queue.take(1)[0], Verdict::Reject), None);
    wait_until("the letter is written", || {
        let listed = server.json("queue list").remove(0);
        listed["dead"] == 1 && listed["dying"] == 0
    });
    queue
}

#[test]
fn markers_and_aborted_records_are_no_jobs() {
    let Some(server) = start("queues::markers") else { return };
    let queue = with_dead_letter(&server);
    wait_until("the survey knows the queue", || {
        page(&server, "/queue?group=workers").contains("<span>Waiting</span><strong>0 jobs<")
    });
    assert_eq!(server.ok("dlq redrive workers"), "wrote 1 record to workers\n");
    wait_until("its marker is written", || server.end_offset("workers", 0) == 3);
    let shown_page = page(&server, "/queue?group=workers");
    assert!(shown_page.contains("<span>Waiting</span><strong>1 job<"), "{shown_page}");
    assert!(!shown_page.contains(">2 jobs<"), "{shown_page}");
    expect_jobs(&server, [1, 0, 0, 0]);

    transact(&server, &queue, "bcd", TransactionResult::Abort);
    transact(&server, &queue, "ef", TransactionResult::Commit);
    expect_jobs(&server, [3, 0, 0, 0]);
    let taken = queue.take(2);
    assert_eq!(shown(&taken), [(1, 1), (7, 1)]);
    assert_eq!(queue.settle(&taken[0], Verdict::Release), None);
    expect_jobs(&server, [1, 1, 1, 0]);

    // A queue that delivers aborted records counts them.
    server.ok("group reset workers --to 3");
    expect_jobs(&server, [2, 0, 0, 0]);
    server.ok("config set group workers share.isolation.level=read_uncommitted");
    expect_jobs(&server, [5, 0, 0, 0]);
}

#[test]
fn jobs_behind_their_key_are_blocked_and_not_waiting() {
    let Some(server) = start("queues::blocked") else { return };
    let configs = "thalweg.share.order=key share.isolation.level=read_committed";
    let queue = Queue::new(&server, "workers", configs, &["a:0", "a:1", "a:2"]);
    assert_eq!(shown(&queue.take(10)), [(0, 1)]);
    expect_jobs(&server, [0, 1, 0, 2]);
    transact(&server, &queue, "abb", TransactionResult::Commit);
    expect_jobs(&server, [1, 1, 0, 4]);
    assert!(page(&server, "/queue?group=workers").contains(">4 jobs<"));
    server.ok("group reset workers --to latest");
    expect_jobs(&server, [0, 0, 0, 0]);
}

#[test]
fn the_progress_through_dead_letters_is_neither_listed_nor_deleted() {
    let Some(mut server) = start("queues::bookkeeping") else { return };
    let refusal = |server: &Server, line: &str| {
        let finished = finish(&mut server.command_of(line), b"");
        let said = String::from_utf8_lossy(&finished.stdout).into_owned() + &finished.stderr;
        assert!(!finished.status.success() && said.contains("thalweg dlq"), "{line}: {said}");
    };
    drop(with_dead_letter(&server));
    // This would pass over the pending letter.
    refusal(&server, &format!("group reset {PROGRESS} --topic dlq.workers --to latest"));
    assert_eq!(server.ok("dlq discard workers"), "discarded 1 dead letter\n");
    server.kill();
    server.restart();

    // Groups of users may have such names too.
    server.ok("group reset other.dead-letters --topic workers --to earliest");
    let users = ["other.dead-letters", "workers"];
    for line in ["group list", "group lag"] {
        let listed = Vec::from_iter(server.json(line).iter().map(|it| it["group"].clone()));
        assert_eq!(listed, users, "{line}");
    }
    for path in ["/metrics", "/groups"] {
        wait_until(&format!("{path} has the groups"), || page(&server, path).contains(users[0]));
        assert!(!page(&server, path).contains(PROGRESS), "{path}");
    }
    for command in ["describe", "lag", "diagnose", "delete", "reset --to earliest"] {
        refusal(&server, &format!("group {command} {PROGRESS}"));
    }
    refusal(&server, &format!("group delete-offsets {PROGRESS} --topic dlq.workers"));

    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let over_kafka = runtime.block_on(async {
        let mut kafka = Connection::open(server.kafka(), "tool").await?;
        let listed: ListGroupsResponse = kafka.call(5, ListGroupsRequest::default()).await?;
        let mut listed = Vec::from_iter(listed.groups.iter().map(|it| it.group_id.to_string()));
        listed.sort();
        assert_eq!(listed, users);
        let request = DeleteGroupsRequest { groups_names: vec![PROGRESS.into(), users[0].into()] };
        let deleted: DeleteGroupsResponse = kafka.call(2, request).await?;
        let partitions = vec![OffsetDeleteRequestPartition { partition_index: 0 }];
        let topics = vec![OffsetDeleteRequestTopic { name: "dlq.workers".into(), partitions }];
        let request = OffsetDeleteRequest { group_id: PROGRESS.into(), topics };
        let forgotten: OffsetDeleteResponse = kafka.call(0, request).await?;
        let codes = deleted.results.iter().map(|it| it.error_code).chain([forgotten.error_code]);
        std::io::Result::Ok(Vec::from_iter(codes))
    });
    let refused = ErrorCode::PolicyViolation.code();
    assert_eq!(over_kafka.expect("it answers"), [refused, 0, refused]);
    assert_eq!(server.json("queue list")[0]["dead"], 0);
}

#[test]
fn a_group_of_consumers_with_the_name_of_the_bookkeeping_stays_a_users_group() {
    let Some(server) = start("queues::namesake") else { return };
    server.ok("queue create workers --topic workers");
    produce(&server, "workers", ["a:0"]);
    server.ok(&format!("consume workers --group {PROGRESS} --count 1"));
    assert_eq!(server.json("group list").len(), 2);
    assert_eq!(super::lag(&server, PROGRESS), Some(0));
    server.ok(&format!("group delete {PROGRESS}"));
}
