//! Apache Kafka's `kafka-transactions` on a cluster with one open and one committed transaction.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::Stdio;

use thalweg_testkit::{Client, Cluster, KafkaTools, Library, Operator as _, Shape, finish};

#[test]
#[ignore = "needs scripts/dev/install-kafka; part of make soak"]
fn kafka_transactions_lists_describes_and_finds_nothing_hanging() {
    let test = "kafka-transactions";
    let Some(tools) = KafkaTools::find(test) else { return };
    let Some(client) = Client::find(Library::Librdkafka, test) else { return };
    let shape = Shape::new(1, 2, 1).coordinators(2);
    let Some(cluster) = Cluster::start(test, &shape) else { return };
    cluster.ok("topic create orders");
    let transact = |id| client.command(cluster.bootstrap(), "transact", &[id, "orders"]);
    let done = finish(&mut transact("done"), b"send orders 0 first\ncommit\n").expect_success();
    assert_eq!(done, "committed\n");
    // It ends with its input.
    let mut open = transact("open").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    open.stdin.as_mut().unwrap().write_all(b"send orders 0 second\npoll\n").unwrap();
    let mut lines = BufReader::new(open.stdout.take().unwrap()).lines();
    assert!(lines.any(|line| line.unwrap() == "polled"));

    for kafka in [cluster.bootstrap(), cluster.gateway_bootstrap()] {
        // The rows of the tool's table, without its heading.
        let rows = |line: &str| -> Vec<Vec<String>> {
            let mut command = tools.command("TransactionsCommand");
            command.args(["--bootstrap-server", &kafka]).args(line.split(' '));
            let output = finish(&mut command, b"").expect_success();
            let cells = |row: &str| row.split('\t').map(|cell| cell.trim().to_owned()).collect();
            output.lines().skip(1).map(cells).collect()
        };
        let mut listed = rows("list");
        listed.sort();
        let states: Vec<_> = listed.iter().map(|row| [&row[0], &row[3]]).collect();
        assert_eq!(states, [["done", "CompleteCommit"], ["open", "Ongoing"]]);
        let producer_id = &listed[1][2];

        let described = &rows("describe --transactional-id open")[0];
        assert_eq!(described[1..6], ["open", producer_id, "0", "Ongoing", "60000"]);
        assert_eq!(described[8], "orders-0");

        let producers = rows("describe-producers --topic orders --partition 0");
        let start_of = |id: &str| producers.iter().find(|row| row[0] == id).map(|row| &*row[5]);
        assert_eq!((start_of(&listed[0][2]), start_of(producer_id)), (Some("None"), Some("2")));

        // With no time allowed, the tool suspects the open transaction, and its coordinator clears it.
        let leader = &cluster.partition("orders", 0)["leader"];
        let mut scopes = vec!["--topic orders".to_owned()];
        scopes.extend((kafka == cluster.bootstrap()).then(|| format!("--broker-id {leader}")));
        for scope in scopes {
            let hanging = rows(&format!("find-hanging {scope} --max-transaction-timeout 0"));
            assert!(hanging.is_empty(), "{hanging:?}");
        }
    }
    drop(open.stdin.take());
    open.wait().unwrap();
}
