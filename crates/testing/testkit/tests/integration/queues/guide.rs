//! `docs/guides/queues.md` as it is written, and Kafka's own programs.

use std::collections::BTreeSet;
use std::fs;

use thalweg_testkit::documents::{Shell, repository, script};
use thalweg_testkit::{
    Client, Cluster, KafkaTools, Library, Operator as _, Running, Shape, finish, sample_program,
    wait_repeatable, wait_until,
};

use super::{TAKES_LETTERS, configure, lag, produce};

#[test]
fn the_commands_of_the_guide_work() {
    let Some(shell) = Shell::open("queues::guide") else { return };
    let start = "thalweg standalone --data-dir data >log 2>&1 &\nuntil thalweg health >/dev/null 2>&1; do sleep 0.1; done\n";
    let output = shell.run(&(start.to_owned() + &script("docs/guides/queues.md", "queues")), &[]);
    for expected in ["no such picture", "wrote 1 record to jobs", "\ncat.jpg\n"] {
        assert!(output.contains(expected), "{expected}: {output}");
    }
}

/// Java's worker once at the brokers and once through a gateway.
#[test]
fn the_workers_of_the_guide_share_their_topics() {
    let test = "queues::workers";
    let Some(cluster) = start(test) else { return };
    let (Some(_), Some(mut python)) =
        (Client::find(Library::Java, test), sample_program("python", "queue-worker", test))
    else {
        return;
    };
    python.arg(cluster.grpc(1).to_string());
    let java = |address: String| {
        let mut command = Client::java(repository().join("docs/samples/java/QueueWorker.java"));
        command.arg(address);
        command
    };
    let workers = [
        ("python", python),
        ("direct", java(cluster.bootstrap())),
        ("relayed", java(cluster.gateway_bootstrap())),
    ];
    cluster.ok(&format!("topic create dlq.jobs {TAKES_LETTERS}"));
    let workers = workers.map(|(group, mut command)| {
        configure(&cluster, group, "errors.deadletterqueue.topic.name=dlq.jobs");
        let printed = tempfile::NamedTempFile::new().expect("a temporary file");
        command.args([group, "jobs"]).stdout(printed.reopen().expect("it is there"));
        (group, Running::start(&mut command), printed)
    });
    // The samples reject a record without a value.
    produce(&cluster, "jobs", (0..60).map(|number| format!("{number}:{number}")));
    cluster.ok("produce jobs --record-key empty --tombstone");
    for (group, _running, printed) in workers {
        wait_repeatable(&format!("{group} has started"), || {
            printed.path().metadata().is_ok_and(|it| it.len() > 0)
        });
        wait_until(&format!("{group} has finished"), || {
            fs::read_to_string(printed.path())
                .is_ok_and(|lines| lines.lines().collect::<BTreeSet<_>>().len() == 60)
                && lag(&cluster, group) == Some(0)
        });
        assert_eq!(cluster.json(&format!("dlq list {group}")).len(), 1, "{group}");
        assert_eq!(
            cluster.json(&format!("group describe {group}"))[0]["members"].as_array().map(Vec::len),
            Some(1)
        );
        let refusal =
            finish(&mut cluster.command_of(&format!("group reset {group} --to earliest")), b"")
                .expect_failure();
        assert!(
            ["stop it first", "stop them first"].iter().any(|it| refusal.contains(it)),
            "{refusal}"
        );
    }
}

#[test]
#[ignore = "needs scripts/dev/install-kafka; part of make soak"]
fn the_tools_of_apache_kafka_work_at_brokers_and_through_a_gateway() {
    let test = "queues::tools";
    let (Some(tools), Some(cluster)) = (KafkaTools::find(test), start(test)) else { return };
    produce(&cluster, "jobs", (0..30).map(|number| format!("{number}:{number}")));
    for (group, address) in
        [("direct", cluster.bootstrap()), ("relayed", cluster.gateway_bootstrap())]
    {
        let run = |class, line: &str| {
            let mut command = tools.command(class);
            command
                .args(["--bootstrap-server", &address])
                .args(line.replace("GROUP", group).split(' '));
            finish(&mut command, b"").expect_success()
        };
        // The tool prints a failure on its standard output, and succeeds.
        let groups = |line| {
            let said = run("consumer.group.ShareGroupCommand", line);
            assert!(!said.contains("Error"), "{line} for {group}: {said}");
            said
        };
        let column = |table: String, place| {
            table
                .lines()
                .filter(|row| row.starts_with(group))
                .map(|row| row.split_whitespace().nth(place)?.parse::<i64>().ok())
                .sum::<Option<i64>>()
        };
        groups("--reset-offsets --group GROUP --topic jobs --to-earliest --execute");
        assert_eq!(column(groups("--describe --group GROUP --offsets"), 4), Some(30), "the lag");
        assert_eq!(
            run("consumer.ConsoleShareConsumer", "--group GROUP --topic jobs --max-messages 30")
                .lines()
                .count(),
            30
        );
        assert_eq!(
            column(groups("--describe --group GROUP --offsets"), 3),
            Some(30),
            "the start offsets"
        );
        let says = |line, word| {
            let said = groups(line);
            assert!(said.contains(word), "{line} for {group}: {said}");
        };
        says("--list --state", group);
        says("--describe --group GROUP --state", "Empty");
        groups("--delete-offsets --group GROUP --topic jobs");
        assert_eq!(column(groups("--describe --group GROUP --offsets"), 3), Some(0));
        says("--delete --group GROUP", "successful");
        assert_eq!(groups("--list").trim(), "");
    }
}

/// With the topic `jobs`.
fn start(test: &str) -> Option<Cluster> {
    let cluster = Cluster::start(
        test,
        &Shape::new(1, 3, 1).coordinators(1).with("broker.offsets_topic_partitions", "1"),
    )?;
    cluster.ok("topic create jobs --partitions 3");
    Some(cluster)
}
