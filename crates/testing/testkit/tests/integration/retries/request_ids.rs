//! What request ids cost a real server, how long it keeps them, and whose they are.

use std::time::{Duration, Instant};

use thalweg_proto::producer::v1 as p;
use thalweg_proto::producer::v1::producer_client::ProducerClient;
use thalweg_testkit::cluster::get;
use thalweg_testkit::secure::{ADMIN, ADMIN_PASSWORD, SecureServer, basic};
use thalweg_testkit::{Operator as _, Server, finish, wait_until};
use tokio::task::JoinSet;
use tonic::{Code, Status};

use super::streams::connect;

/// With one record for each of `keys`.
fn request(topic: &str, id: &str, keys: std::ops::Range<u32>) -> p::ProduceRequest {
    let record = |key: u32| with!(p::Record { key: Some(key.to_string().into()) });
    let records = with!(p::Records { records: keys.map(record).collect() });
    let payload = Some(p::produce_request::Payload::Records(records));
    with!(p::ProduceRequest { topic: topic.into(), request_id: id.into(), payload })
}

/// Whether it was a repeat.
async fn write(server: &Server, request: p::ProduceRequest) -> Result<bool, Status> {
    let produced = ProducerClient::new(connect(server.grpc())).produce(request).await?;
    Ok(produced.into_inner().partitions.iter().all(|it| it.duplicate))
}

fn id_count(server: &Server) -> u64 {
    let metrics = get(server.http(), "/metrics").unwrap();
    let line = metrics.lines().find_map(|it| it.strip_prefix("thalweg_broker_request_ids "));
    line.unwrap().parse().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_budget_refuses_new_ids_of_busy_partitions_and_forgets_none() {
    let settings = [("broker.producer_state_bytes_max", "1048576")];
    let Some(mut server) = Server::start_with("request ids, full", &settings) else { return };
    server.ok("topic create busy --partitions 31");
    server.ok("topic create quiet --partitions 1");
    let busy = |number: u32| request("busy", &number.to_string(), 0..200);
    let mut client = ProducerClient::new(connect(server.grpc()));
    let mut count = 0;
    let refusal = loop {
        match client.produce(busy(count)).await {
            Ok(_) => count += 1,
            Err(status) => break status,
        }
        assert!(count < 600, "the budget of 16,384 ids has no effect");
    };
    assert_eq!(refusal.code(), Code::Unavailable, "{refusal}");
    assert!(count > 500 && refusal.message().contains("producer_state_bytes_max"), "{refusal}");
    assert!(!write(&server, request("quiet", "1", 0..1)).await.unwrap());
    write(&server, request("busy", "", 0..1)).await.unwrap();

    server.kill();
    server.restart();
    for number in [0, count / 2, count - 1] {
        assert!(write(&server, busy(number)).await.unwrap(), "{number} is stored again");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_grace_an_id_is_forgotten_after_its_window() {
    let settings = [("gateway.request_id_window_ms", "1000"), ("broker.request_id_grace_ms", "0")];
    let Some(server) = Server::start_with("request ids, expiry", &settings) else { return };
    server.ok("topic create orders");
    let began = Instant::now();
    assert!(!write(&server, request("orders", "17", 0..1)).await.unwrap());
    while write(&server, request("orders", "17", 0..1)).await.unwrap() {
        assert!(began.elapsed() < Duration::from_secs(60), "it is remembered for ever");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert!(began.elapsed() >= Duration::from_secs(1));
}

#[tokio::test(flavor = "multi_thread")]
async fn ids_outlast_their_window_and_a_restart_and_only_busy_partitions_lose_some() {
    let settings =
        [("gateway.request_id_window_ms", "1000"), ("broker.producer_state_bytes_max", "1048576")];
    let Some(mut server) = Server::start_with("request ids, grace", &settings) else { return };
    server.ok("topic create busy --partitions 31");
    server.ok("topic create quiet --partitions 1");
    assert!(!write(&server, request("quiet", "17", 0..1)).await.unwrap());
    let busy = |number: u32| request("busy", &number.to_string(), 0..200);
    // Half of the budget holds 8,192 ids.
    let mut client = ProducerClient::new(connect(server.grpc()));
    for number in 0..280 {
        client.produce(busy(number)).await.unwrap();
    }
    wait_until("the oldest ids are forgotten", || {
        !get(server.http(), "/metrics").unwrap().contains("request_ids_forgotten_total 0\n")
    });
    server.kill();
    server.restart();
    wait_until("the ids fit", || (1..=8_192).contains(&id_count(&server)));
    assert!(write(&server, request("quiet", "17", 0..1)).await.unwrap());
    assert!(write(&server, busy(100)).await.unwrap());
    assert!(!write(&server, busy(0)).await.unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_cluster_knows_the_ids_of_its_backup_and_hands_them_on() {
    let bucket = tempfile::tempdir().unwrap();
    let url = bucket.path().display().to_string();
    let start = || Server::start_with("request ids, restore", &[("bucket.url", &url)]);
    let Some(mut server) = start() else { return };
    server.ok("topic create orders --partitions 2 --config remote.storage.enable=true");
    let order = |id: u32| request("orders", &id.to_string(), 0..20);
    assert!(!write(&server, order(0)).await.unwrap());
    server.ok("topic add-partitions orders --partitions 5");
    for generation in 1..3 {
        assert!(!write(&server, order(generation)).await.unwrap());
        let id = server.json("backup now")[0]["backup"]["cluster_id"].take();
        let heir = start().unwrap();
        heir.ok(&format!("cluster restore --from {} --execute", id.as_str().unwrap()));
        for earlier in 0..=generation {
            assert!(write(&heir, order(earlier)).await.unwrap(), "{earlier} of {generation}");
        }
        server = heir;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_id_belongs_to_its_user_who_needs_only_the_right_to_write() {
    let Some(secure) = SecureServer::start("request ids, users") else { return };
    let run = |line: &str| {
        let arguments: Vec<_> = line.split(' ').collect();
        finish(&mut secure.command(ADMIN, ADMIN_PASSWORD, &arguments), b"").expect_success()
    };
    let password = "planted-password-of-bob";
    secure.set_password("bob", password).await;
    run("topic create orders --partitions 1");
    run("acl allow bob write --topic orders");
    let (admin, bob) = (basic(ADMIN, ADMIN_PASSWORD), basic("bob", password));
    let mut client = ProducerClient::new(secure.files.channel(secure.server.grpc()));
    for (login, offset, is_repeat) in [(&admin, 0, false), (&bob, 1, false), (&bob, 1, true)] {
        let mut call = tonic::Request::new(request("orders", "17", 0..1));
        call.metadata_mut().insert("authorization", login.parse().unwrap());
        let stored = client.produce(call).await.unwrap().into_inner().partitions.remove(0);
        assert_eq!((stored.base_offset, stored.duplicate), (offset, is_repeat));
    }
}

/// Without expiry, the last two of four windows would add as much as the first two.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "writes for two minutes; `make soak` runs it"]
async fn under_a_steady_load_memory_levels_off() {
    const WINDOW: Duration = Duration::from_secs(30);
    const CALLS_A_SECOND: u32 = 200;
    const PARTITIONS: u64 = 100;
    let window_ms = WINDOW.as_millis().to_string();
    let settings = [
        ("gateway.request_id_window_ms", &*window_ms),
        ("broker.request_id_grace_ms", "0"),
        // These would grow with the log, and hide what is measured.
        ("broker.tail_bytes_max", "16777216"),
        ("broker.backlog_cache_bytes_max", "0"),
    ];
    let Some(server) = Server::start_with("request ids, memory", &settings) else { return };
    server.ok(&format!("topic create orders --partitions {PARTITIONS}"));
    let client = ProducerClient::new(connect(server.grpc()));
    let mut ticks = tokio::time::interval(Duration::from_millis(100));
    let mut levels = vec![(0, server.resident_bytes())];
    for window in 0..4 {
        for tick in 0..WINDOW.as_secs() * 10 {
            ticks.tick().await;
            let calls = (0..CALLS_A_SECOND / 10).map(|call| {
                let (mut client, id) = (client.clone(), format!("{window} {tick} {call}"));
                async move { client.produce(request("orders", &id, 0..700)).await.unwrap() }
            });
            calls.collect::<JoinSet<_>>().join_all().await;
        }
        levels.push((id_count(&server), server.resident_bytes()));
    }
    println!("ids and resident bytes after each window: {levels:?}");
    let [(_, idle), _, (count, middle), _, (last_count, end)] = levels[..] else { unreachable!() };
    // An id lasts up to four seconds beyond its window, and a second more until it is counted.
    let count_max = (WINDOW.as_secs() + 6) * u64::from(CALLS_A_SECOND) * PARTITIONS;
    assert!(count > count_max / 2 && last_count <= count_max, "{levels:?}");
    assert!(
        end.saturating_sub(middle) < middle.saturating_sub(idle).min(count * 64) / 2,
        "{levels:?}"
    );
    wait_until("all ids have expired", || id_count(&server) == 0);
}

/// More ids than a day's grace has room for, with the default budget.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "stores five million ids; `make soak` runs it"]
async fn a_days_worth_of_ids_stays_within_the_budget_and_outlasts_a_restart() {
    const BUDGET_BYTES: u64 = 512 << 20;
    const CALLS: u32 = 50_000;
    let settings = [
        ("gateway.request_id_window_ms", "1000"),
        ("broker.producer_state_bytes_max", &*BUDGET_BYTES.to_string()),
        // These would grow with the log, and hide what is measured.
        ("broker.tail_bytes_max", "16777216"),
        ("broker.backlog_cache_bytes_max", "0"),
    ];
    let Some(mut server) = Server::start_with("request ids, a day", &settings) else { return };
    server.ok("topic create orders --partitions 100");
    let (client, idle) = (ProducerClient::new(connect(server.grpc())), server.resident_bytes());
    let order = |number: u32| request("orders", &number.to_string(), 0..700);
    let callers = (0..20).map(|first| {
        let mut client = client.clone();
        async move {
            for number in (first..CALLS).step_by(20) {
                client.produce(order(number)).await.unwrap();
            }
        }
    });
    callers.collect::<JoinSet<_>>().join_all().await;
    wait_until("the ids fit into half of the budget", || {
        id_count(&server) * 64 <= BUDGET_BYTES / 2
    });
    let (count, grown) = (id_count(&server), server.resident_bytes_peak() - idle);
    server.kill();
    println!(
        "{count} ids: {grown} bytes above idle at most, and {:?} to restart",
        server.restart()
    );
    assert!(count > 4_000_000 && grown < BUDGET_BYTES);
    assert!(write(&server, order(CALLS / 4)).await.unwrap());
}
