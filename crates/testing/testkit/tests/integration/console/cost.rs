//! What a page costs with 10,000 topics, beside the same page with 60.

use std::time::{Duration, Instant};

use thalweg_proto::admin::v1::admin_client::AdminClient;
use thalweg_proto::admin::v1::{CreateTopicsRequest, NewTopic};
use thalweg_testkit::cluster::get;
use thalweg_testkit::{Operator as _, Server, assert_in_time, finish, wait_repeatable};

use super::FEW_PARTITIONS;

const PAGES: [&str; 10] = [
    "/",
    "/broker?broker=1",
    "/topics",
    "/topics?sort=Size",
    "/topics?name=topic-0",
    "/topics?name=00042",
    "/topic?topic=topic-00001",
    "/topic/records?topic=topic-00001",
    "/groups",
    "/group?group=readers",
];
const ROUNDS: usize = 41;

#[test]
#[ignore = "makes 10,000 topics; `make soak` runs it"]
fn a_page_costs_no_more_with_10000_topics_than_with_60() {
    let (Some(small), Some(large)) = (server_with(60), server_with(10_000)) else { return };
    for path in PAGES {
        let rounds: Vec<_> =
            (0..ROUNDS).map(|_| [&small, &large].map(|it| load(it, path))).collect();
        let [(few, few_bytes), (many, many_bytes)] = [0, 1].map(|side| {
            let mut loads: Vec<_> = rounds.iter().map(|round| round[side]).collect();
            loads.sort();
            // On a busy machine, most loads wait for a core.
            loads[ROUNDS / 10]
        });
        println!(
            "{path}: {few:.1?} and {few_bytes} bytes with 60; {many:.1?} and {many_bytes} bytes with 10,000"
        );
        assert_in_time!(many < 2 * few + Duration::from_millis(1), "{path} is slower");
        assert!(many_bytes < few_bytes * 3 / 2, "{path} is larger");
    }
}

fn load(server: &Server, path: &str) -> (Duration, usize) {
    let began = Instant::now();
    let page = get(server.http(), path).expect("the console answers");
    assert!(!page.contains("role=\"alert\""), "{path}: {page}");
    (began.elapsed(), page.len())
}

fn server_with(topic_count: usize) -> Option<Server> {
    let server = Server::start_with("console::cost", &FEW_PARTITIONS)?;
    let topic = |number| NewTopic {
        name: format!("topic-{number:05}"),
        partition_count: 1,
        ..Default::default()
    };
    let topics: Vec<_> = (0..topic_count).map(topic).collect();
    tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        let mut admin =
            AdminClient::new(thalweg_rpc::channel(&server.grpc().to_string()).expect("an address"));
        for topics in topics.chunks(500).map(<[_]>::to_vec) {
            let created =
                admin.create_topics(CreateTopicsRequest { topics, validate_only: false }).await;
            assert!(
                created.expect("it answers").get_ref().topics.iter().all(|it| it.error.is_none())
            );
        }
    });
    finish(&mut server.command_of("produce topic-00001"), b"one\n").expect_success();
    server.ok("group reset readers --topic topic-00001 --to earliest");
    let last = format!("topic-{:05}", topic_count - 1);
    wait_repeatable("the survey has seen every topic", || {
        get(server.http(), &format!("/topics?name={last}")).is_ok_and(|page| page.contains("B/s"))
    });
    Some(server)
}
