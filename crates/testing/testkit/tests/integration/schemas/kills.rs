//! Three gateways register at once, while brokers and gateways are killed and the registry's topic is compacted (E1 to E5).

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use thalweg_proto::registry::v1 as proto;
use thalweg_proto::registry::v1::registry_client::RegistryClient;
use thalweg_rpc::Error;
use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Dice, Operator as _, Shape, cluster, wait_until};
use tokio::task::JoinSet;
use tonic::transport::Channel;

use super::{add, avro, run};

const GATEWAYS: [usize; 3] = [1, 2, 3];

/// What gateways have confirmed.
#[derive(Default)]
struct Seen {
    /// The one field of each id's schema.
    meanings: Mutex<BTreeMap<i32, String>>,
    /// The id of each version of the subjects that are never deleted.
    versions: Mutex<BTreeMap<(String, i32), i32>>,
    faults: Mutex<Vec<String>>,
    count: AtomicUsize,
}

#[test]
fn no_id_has_two_meanings() {
    through_kills("schemas through kills", 1);
}

#[test]
#[ignore = "kills for minutes; `make soak` runs it"]
fn no_id_has_two_meanings_through_many_kills() {
    through_kills("schemas through many kills", 15);
}

fn through_kills(test: &str, rounds: usize) {
    let Some(mut cluster) = Cluster::start(test, &Shape::new(1, 3, 3).returning_leaders()) else {
        return;
    };
    let (seen, runtime) =
        (Arc::new(Seen::default()), tokio::runtime::Runtime::new().expect("a runtime"));
    let mut workers = JoinSet::new();
    for worker in 0..6 {
        let [own, other] = [worker, worker + 1].map(|it| client(cluster.grpc(1 + it % 3)));
        workers.spawn_on(work(own, other, worker, Arc::clone(&seen)), runtime.handle());
    }
    let advance = || {
        let goal = seen.count.load(Ordering::Relaxed) + 60;
        wait_until("registrations go on", || seen.count.load(Ordering::Relaxed) > goal);
    };
    for round in 0..rounds {
        advance();
        let leader = cluster.broker_with_id(
            cluster.partition("__schemas", 0)["leader"].as_i64().expect("a leader"),
        );
        for victim in [Party::Broker(leader), Party::Gateway(GATEWAYS[1 + round % 2])] {
            cluster.kill(victim);
            cluster.restart(victim);
            advance();
            cluster.wait_in_sync("__schemas", 0, 3);
            cluster.ok("topic compact __schemas");
        }
    }
    // A runtime that stops may drop a channel first, and a worker would take that for a fault.
    runtime.block_on(workers.shutdown());
    assert_eq!(*seen.faults.lock().expect("no worker has panicked"), [""; 0]);
    assert!(
        (cluster.json("consume __schemas").len() as i64) < cluster.end_offset("__schemas", 0),
        "nothing was compacted"
    );
    all_gateways_agree(&mut cluster, &seen);
    known_ids_outlast_the_brokers(&mut cluster);
}

fn all_gateways_agree(cluster: &mut Cluster, seen: &Seen) {
    // A registration that was under way ends before this one does.
    add(cluster, "orders-value", &avro(&["last"]));
    cluster.kill(Party::Gateway(1));
    cluster.restart(Party::Gateway(1));
    let all = GATEWAYS.map(|it| get(cluster, it, "/schemas?deleted=true"));
    assert!(all[0] == all[1] && all[1] == all[2], "the gateways differ");
    let all: Vec<serde_json::Value> = serde_json::from_str(&all[0]).expect("JSON");
    let (meanings, mut confirmed) =
        (seen.meanings.lock().expect("sound"), seen.versions.lock().expect("sound").clone());
    for found in all {
        let [id, version] =
            ["id", "version"].map(|name| found[name].as_i64().expect("a number") as i32);
        let [subject, schema] =
            ["subject", "schema"].map(|name| found[name].as_str().expect("text").to_owned());
        assert!(
            meanings.get(&id).is_none_or(|field| schema.contains(&format!("\"{field}\""))),
            "{found}"
        );
        assert!(confirmed.remove(&(subject, version)).is_none_or(|it| it == id), "{found}");
    }
    assert!(confirmed.is_empty(), "confirmed and lost: {confirmed:?}");
}

fn known_ids_outlast_the_brokers(cluster: &mut Cluster) {
    // The brokers begin to follow the registry only now.
    cluster.ok("topic create orders --partitions 3 --config thalweg.schema.check=value");
    run(cluster, "produce orders --encode", "{}\n".repeat(3)).expect_success();
    let id = cluster.json("schema show orders-value")[0]["id"].clone();
    (1..=3).for_each(|broker| cluster.kill(Party::Broker(broker)));
    assert!(get(cluster, 1, &format!("/schemas/ids/{id}")).contains("last"));
    let error = tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        let mut request = tonic::Request::new(with!(proto::GetSchemaRequest { id: i32::MAX }));
        request.set_timeout(Duration::from_secs(1));
        Error::from(
            client(cluster.grpc(1))().get_schema(request).await.expect_err("it cannot know"),
        )
    });
    assert!(error.retriable && error.code != thalweg_types::ErrorCode::ResourceNotFound, "{error}");
}

fn get(cluster: &Cluster, gateway: usize, path: &str) -> String {
    let answer = cluster::get(cluster.http(Party::Gateway(gateway)), &format!("/registry{path}"));
    answer.expect("it answers").lines().last().unwrap_or_default().to_owned()
}

/// A channel needs a runtime, so it is made later.
fn client(gateway: SocketAddr) -> impl Fn() -> RegistryClient<Channel> + Send + use<> {
    move || RegistryClient::new(thalweg_rpc::channel(&gateway.to_string()).expect("an address"))
}

async fn work(
    own: impl Fn() -> RegistryClient<Channel>,
    other: impl Fn() -> RegistryClient<Channel>,
    worker: usize,
    seen: Arc<Seen>,
) {
    let (mut dice, mut clients) = (Dice::new(worker as u64), (own(), other()));
    loop {
        // Workers often bring the same schema at the same time.
        let field = format!("f{}", seen.count.load(Ordering::Relaxed) as u64 / 2 + dice.below(3));
        let subject = if dice.below(3) == 0 {
            format!("passing-{worker}")
        } else {
            format!("kept-{}", dice.below(4))
        };
        match register(&mut clients, subject, field, &seen).await.map_err(Error::from) {
            Ok(()) => drop(seen.count.fetch_add(1, Ordering::Relaxed)),
            Err(error) if error.retriable => tokio::time::sleep(Duration::from_millis(50)).await,
            Err(error) => return seen.fault(error.to_string()),
        }
    }
}

async fn register(
    (own, other): &mut (RegistryClient<Channel>, RegistryClient<Channel>),
    subject: String,
    field: String,
    seen: &Seen,
) -> tonic::Result<()> {
    let schema = Some(with!(proto::Schema { text: avro(&[&field]) }));
    let request = with!(proto::RegisterSchemaRequest { subject: subject.clone(), schema });
    let proto::SubjectVersion { id, version, .. } =
        own.register_schema(request).await?.into_inner().version.unwrap_or_default();
    seen.confirm(id, &field);
    let found = other.get_schema(with!(proto::GetSchemaRequest { id })).await?.into_inner();
    if !found.schema.is_some_and(|it| it.text.contains(&format!("\"{field}\""))) {
        seen.fault(format!("another gateway does not have {field} under id {id} (E2)"));
    }
    if subject.starts_with("kept") {
        if let Some(before) = seen
            .versions
            .lock()
            .expect("sound")
            .insert((subject, version), id)
            .filter(|it| *it != id)
        {
            seen.fault(format!("version {version} has the ids {before} and {id}"));
        }
        return Ok(());
    }
    for permanent in [false, true] {
        own.delete_versions(proto::DeleteVersionsRequest {
            subject: subject.clone(),
            version,
            permanent,
        })
        .await?;
    }
    Ok(())
}

impl Seen {
    fn confirm(&self, id: i32, field: &str) {
        let mut meanings = self.meanings.lock().expect("sound");
        if meanings.iter().any(|(known, its)| (*known == id) != (its == field)) {
            self.fault(format!("id {id} for {field} contradicts an earlier answer (E1, E3)"));
        }
        meanings.insert(id, field.to_owned());
    }

    fn fault(&self, fault: String) {
        self.faults.lock().expect("sound").push(fault.clone());
        // It must show in the output also if a slow restart ends the test before the faults are read.
        let _ = std::panic::catch_unwind(|| panic!("{fault}"));
    }
}
