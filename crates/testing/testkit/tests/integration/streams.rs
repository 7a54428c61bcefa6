//! The word count of Kafka Streams restores its store from a compacted changelog, and changes its group protocol.

mod groups;

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{ChildStdout, Stdio};

use tempfile::TempDir;
use thalweg_testkit::network::Party;
use thalweg_testkit::{
    Client, Cluster, Dice, Folder, Library, Operator, Running, Server, Shape, finish,
    wait_repeatable, wait_until,
};

const CHANGELOG: &str = "words-counts-changelog";
const REPARTITION: &str = "words-counts-repartition";
const PARTITIONS: i32 = 2;
const SETTINGS: [(&str, &str); 2] = [
    ("coordinator.groups.initial_rebalance_delay_ms", "0"),
    ("broker.offsets_topic_partitions", "1"),
];

type Counts = BTreeMap<String, i64>;

/// The application, on a new and empty state directory. Killed when dropped.
struct WordCount {
    process: Running,
    answers: BufReader<ChildStdout>,
    _state: TempDir,
}

#[test]
fn a_word_count_without_its_local_state_has_the_same_counts_as_a_streams_group() {
    let test = "Kafka Streams";
    let Some(client) = Client::find(Library::Java, test) else { return };
    let Some(server) = Server::start_with(test, &SETTINGS) else { return };
    let mut counts = prepare(&server);
    let mut application = WordCount::start(client, server.kafka());
    assert_eq!(application.wait_for(&counts), 0);
    assert_is_not_reset(&server);
    application.stop();

    wait_compacted(&server, &server.data_directory(), &counts);

    assert_restores(WordCount::start_with(client, server.kafka(), "streams"), &server, &mut counts);
    let group = server.json("group describe words").remove(0);
    assert_eq!((&group["type"], &group["state"]), (&"streams".into(), &"stable".into()));
    let tasks = serde_json::json!(["0_0", "0_1", "1_0", "1_1"]);
    assert_eq!(group["members"][0]["active_tasks"], tasks);
    assert_eq!(server.json("group lag words")[0]["partitions"].as_array().map(Vec::len), Some(4));
    assert_is_not_reset(&server);
}

/// Its stores would no longer match its offsets.
fn assert_is_not_reset(server: &Server) {
    let mut reset = server.command_of("group reset words --running --topic text --to earliest");
    let refusal = finish(&mut reset, b"").expect_failure();
    assert!(refusal.contains("Kafka Streams cannot be reset while it runs"), "{refusal}");
}

#[test]
fn a_word_count_has_the_same_counts_through_broker_kills() {
    let test = "Kafka Streams on a cluster";
    let Some(client) = Client::find(Library::Java, test) else { return };
    let shape = Shape::new(1, 3, 1).coordinators(1).with("broker.default_replication_factor", "3");
    let shape = SETTINGS.iter().fold(shape, |shape, (key, value)| shape.with(key, value));
    let Some(mut cluster) = Cluster::start(test, &shape) else { return };
    let leader = |cluster: &Cluster| {
        Party::Broker(
            cluster.broker_with_id(cluster.partition(CHANGELOG, 0)["leader"].as_i64().unwrap()),
        )
    };
    let mut counts = prepare(&cluster);
    let mut application = WordCount::start(client, cluster.bootstrap());
    application.wait_for(&counts);

    // The changelog's leader dies while words are counted.
    let victim = leader(&cluster);
    write_text(&cluster, &mut counts);
    cluster.kill(victim);
    write_text(&cluster, &mut counts);
    application.wait_for(&counts);
    application.stop();
    cluster.restart(victim);
    for broker in cluster.brokers().into_iter().map(Party::Broker) {
        wait_compacted(&cluster, &cluster.data_directory(broker), &counts);
    }
    (0..PARTITIONS).for_each(|partition| cluster.wait_in_sync(CHANGELOG, partition, 3));

    // The store is restored from a replica that compacted its log as a follower.
    cluster.kill(leader(&cluster));
    assert_restores(WordCount::start(client, cluster.bootstrap()), &cluster, &mut counts);
}

/// Creates the input topic with a first text.
fn prepare(operator: &impl Operator) -> Counts {
    operator.ok("config set cluster log.cleaner.backoff.ms=100");
    operator.ok(&format!("topic create text --partitions {PARTITIONS}"));
    let mut counts = Counts::new();
    write_text(operator, &mut counts);
    counts
}

/// Writes 3,000 words of 50 kinds, and adds them to `counts`.
fn write_text(operator: &impl Operator, counts: &mut Counts) {
    let mut dice = Dice::new(counts.values().sum::<i64>().unsigned_abs());
    let mut text = String::new();
    for line in 0..300 {
        let words: Vec<_> = (0..10).map(|_| format!("word{}", dice.below(50))).collect();
        text += &format!("{line}:{}\n", words.join(" "));
        words.into_iter().for_each(|word| *counts.entry(word).or_default() += 1);
    }
    finish(&mut operator.command_of("produce text --key-separator :"), text.as_bytes())
        .expect_success();
}

/// Checks that every word went through both internal topics, and waits until one broker has compacted the whole changelog.
fn wait_compacted(operator: &impl Operator, data_directory: &Path, counts: &Counts) {
    let mut updates = 0;
    for partition in 0..PARTITIONS {
        let end = operator.end_offset(CHANGELOG, partition);
        assert_eq!(operator.end_offset(REPARTITION, partition), end);
        Folder::new(data_directory, CHANGELOG, partition).wait_clean_to(end);
        updates += end;
    }
    assert_eq!(updates, counts.values().sum::<i64>());
}

fn assert_restores(mut application: WordCount, operator: &impl Operator, counts: &mut Counts) {
    assert_eq!(application.wait_for(counts), counts.len(), "one record is restored for each word");
    write_text(operator, counts);
    application.wait_for(counts);
}

impl WordCount {
    fn start(client: Client, kafka: impl ToString) -> Self {
        Self::start_with(client, kafka, "classic")
    }

    fn start_with(client: Client, kafka: impl ToString, protocol: &str) -> Self {
        let state = tempfile::tempdir().expect("a temporary directory");
        let mut command = client.command(kafka, "count-words", &["text", "words"]);
        // RocksDB unpacks its library, and a killed process would leave it behind.
        command.arg(state.path()).env("ROCKSDB_SHAREDLIB_DIR", state.path());
        command.env("GROUP_PROTOCOL", protocol);
        let mut process = Running::start(command.stdin(Stdio::piped()).stdout(Stdio::piped()));
        let answers = BufReader::new(process.0.stdout.take().expect("it is piped"));
        Self { process, answers, _state: state }
    }

    /// Waits until the store holds exactly these counts. Returns the number of changelog records restored.
    #[track_caller]
    fn wait_for(&mut self, expected: &Counts) -> usize {
        let (mut restored, mut counts) = (0, Counts::new());
        wait_until("all words are counted", || {
            (restored, counts) = self.query().expect("the application answers");
            counts.values().sum::<i64>() >= expected.values().sum()
        });
        assert_eq!(&counts, expected);
        restored
    }

    fn query(&mut self) -> Option<(usize, Counts)> {
        writeln!(self.process.0.stdin.as_mut()?).ok()?;
        let mut line = String::new();
        self.answers.read_line(&mut line).ok()?;
        let mut fields = line.split_whitespace();
        let restored = fields.next()?.parse().ok()?;
        let counts = fields.map(|field| {
            let (word, count) = field.split_once('=')?;
            Some((word.to_owned(), count.parse().ok()?))
        });
        Some((restored, counts.collect::<Option<_>>()?))
    }

    /// Lets it commit and leave its group, then deletes its state.
    fn stop(mut self) {
        drop(self.process.0.stdin.take());
        wait_repeatable("the application has ended", || {
            !matches!(self.process.0.try_wait(), Ok(None))
        });
        assert!(self.process.0.wait().expect("the process is ours").success());
    }
}
