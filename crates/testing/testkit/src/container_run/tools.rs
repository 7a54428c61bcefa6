//! The brokers' address for tools in `docs/guides/operations.md`, plain and secured. `clients/tools` makes the calls of kminion, topicctl and kafka_exporter there.

use std::collections::BTreeSet;
use std::process::Command;

use serde_json::Value;

use crate::client::clients_directory;
use crate::containers::Containers;
use crate::process::finish;
use crate::wait::wait_until;

const TOOLS: [&str; 3] = ["kafka_exporter", "topicctl", "kminion"];

/// # Panics
/// When a call fails, or a tool sees other brokers, leaders or replicas than the command line does.
pub fn tools(containers: &Containers, is_secured: bool) {
    if is_secured {
        containers.up_with("THALWEG_SECURE", "1");
    } else {
        containers.up(&[]);
    }
    thalweg(containers, "topic create orders --partitions 6 --replication-factor 2");
    thalweg(containers, "group reset billing --topic orders --to earliest");

    let network =
        format!("{}_{}", containers.project(), if is_secured { "nodes" } else { "default" });
    let mut run = Command::new("docker");
    run.args(["run", "--rm", "--network", &network, "--user=0", "--entrypoint=/tools"]);
    run.arg(format!("--volume={}:/tools:ro", clients_directory().join("tools-go").display()));
    if is_secured {
        run.arg(format!("--volume={}:/secrets:ro", containers.secret("").display()));
    }
    run.args([containers.image(), "broker:9092", "orders", "billing"]);
    if is_secured {
        run.args(["/secrets/ca.pem", "thalweg", "admin", "/secrets/admin.password"]);
    }
    // The balancer may move a leader between two looks.
    wait_until("the tools see what the command line sees", || {
        let expected = as_the_command_line_sees_it(containers);
        let seen = finish(&mut run, b"").expect_success();
        eprint!("{seen}");
        seen.lines().map(str::to_owned).collect::<BTreeSet<_>>() == expected
    });
}

/// In the lines of `clients/tools`.
fn as_the_command_line_sees_it(containers: &Containers) -> BTreeSet<String> {
    let json = |line: &str| -> Value {
        serde_json::from_str(&thalweg(containers, &format!("{line} --output json")))
            .expect("it is JSON")
    };
    let list = |value: &Value| value.as_array().expect("a list").clone();
    let brokers = list(&json("cluster nodes")).into_iter().filter(|node| node["role"] == "broker");
    let brokers = brokers.map(|node| {
        let kafka = list(&node["endpoints"]).into_iter().find(|it| it["listener"] == "kafka");
        let kafka = kafka.expect("a broker has a Kafka listener");
        format!(
            "broker {} {}:{}",
            node["node_id"],
            kafka["host"].as_str().expect("a host"),
            kafka["port"]
        )
    });
    let partitions = list(&json("topic describe orders")[0]["partitions"]).into_iter().map(|it| {
        let replicas = it["replicas"].to_string().replace(',', " ");
        format!("partition {} {} {replicas}", it["partition"], it["leader"])
    });
    let lines: Vec<_> = brokers.chain(partitions).collect();
    assert_eq!(lines.len(), 3 + 6, "{lines:?}");
    TOOLS.iter().flat_map(|tool| lines.iter().map(move |line| format!("{tool} {line}"))).collect()
}

fn thalweg(containers: &Containers, line: &str) -> String {
    let arguments: Vec<_> =
        ["run", "--rm", "-T", "cli"].into_iter().chain(line.split(' ')).collect();
    containers.run_script("compose", &arguments).expect_success()
}
