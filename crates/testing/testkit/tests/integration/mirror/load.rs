//! Producers, groups and a Kafka Streams program move from Kafka to Thalweg and back, and nothing is lost or repeated.

mod word_count;

use std::fs;

use thalweg_testkit::members::{Member, What};
use thalweg_testkit::{Client, Library};

use super::kafka_source::inspector::Isolation::{Committed, Uncommitted};
use super::kafka_source::inspector::{Inspector, Log, assert_same};
use super::kafka_source::ledger;
use super::kafka_source::writers::{self, Background, text_record};
use word_count::WordCount;

type Scene = super::kafka_source::Scene<1>;

const TEST: &str = "a move from Kafka and back";

/// With those of the word count.
const TOPIC_COUNT: usize = 7;

/// In `counts`, markers lie between the records.
const BOOKMARKED: [(&str, i32); 4] = [("orders", 0), ("orders", 1), ("orders", 2), ("counts", 0)];

#[derive(Debug, Clone, Copy)]
enum Side {
    Kafka,
    Thalweg,
}

/// A library's producer of one partition of `orders`, and its group, which reads all of them.
struct Team {
    client: Client,
    partition: i32,
    producer: Option<Background<Log>>,
    acknowledged: Log,
    /// One for each stay on a side.
    members: Vec<Member>,
}

#[test]
#[ignore = "needs scripts/dev/install-kafka; part of make soak"]
fn clients_move_there_and_back_and_lose_and_repeat_nothing() {
    let Some(mut teams) = Team::all() else { return };
    let Some(mut scene) = Scene::start(TEST, &[]) else { return };
    for topic in ["orders 1/1/1", "ledger 1/1", "idle 1"] {
        scene.there.ask(&format!("create {topic}"));
    }
    let groups = Vec::from_iter(teams.iter().map(Team::group)).join(" ");
    let mut words = WordCount::new(&mut scene);
    let mut bookmarked = BOOKMARKED.map(|_| Log::new());

    teams.iter_mut().for_each(|team| team.start_producer(&scene, Side::Kafka));
    teams.iter_mut().for_each(|team| team.join(&scene, Side::Kafka));
    words.start(&scene, Side::Kafka);
    wait_for_work(&mut scene, &teams, &mut words);
    scene.start_copier();
    scene.wait_round(TOPIC_COUNT);
    read_from_bookmarks(&mut scene, Side::Kafka, &mut bookmarked);

    // The groups go first, and read the copy while their producers still write to Kafka.
    teams.iter_mut().for_each(Team::leave);
    scene.mirror("sync", &groups);
    teams.iter_mut().for_each(|team| team.join(&scene, Side::Thalweg));
    wait_for_work(&mut scene, &teams, &mut words);
    words.stop();
    teams.iter_mut().for_each(Team::stop_producer);
    scene.mirror("sync", word_count::GROUP);
    scene.mirror("promote", "--all --back --producers-stopped");
    teams.iter_mut().for_each(|team| team.start_producer(&scene, Side::Thalweg));
    words.start(&scene, Side::Thalweg);
    let ledger = ledger::transact([teams[0].client, teams[1].client], scene.thalweg.bootstrap());
    wait_for_work(&mut scene, &teams, &mut words);

    wait_written_back(&mut scene);
    scene.kill_copier();
    wait_for_work(&mut scene, &teams, &mut words);
    scene.start_copier();
    wait_written_back(&mut scene);
    read_from_bookmarks(&mut scene, Side::Thalweg, &mut bookmarked);

    // The groups stop first again, so that they leave records for the other side.
    teams.iter_mut().for_each(Team::leave);
    words.stop();
    teams.iter_mut().for_each(Team::stop_producer);
    let committed = ledger.stop();
    scene.note("the clients have stopped here");
    scene.mirror("demote", "--all");
    scene.mirror("sync", &format!("{groups} {} --back", word_count::GROUP));
    teams.iter_mut().for_each(|team| team.start_producer(&scene, Side::Kafka));
    teams.iter_mut().for_each(|team| team.join(&scene, Side::Kafka));
    words.start(&scene, Side::Kafka);
    wait_for_work(&mut scene, &teams, &mut words);

    teams.iter_mut().for_each(Team::stop_producer);
    words.finish(&mut scene);
    scene.wait_round(TOPIC_COUNT);
    assert_eq!(scene.halts(), [""; 0]);
    for Team { partition, acknowledged, .. } in &teams {
        for isolation in [Committed, Uncommitted] {
            assert_same("orders", &scene.same("orders", *partition, isolation), acknowledged);
        }
        let offsets = Vec::from_iter(acknowledged.iter().map(|(offset, _)| *offset));
        for team in &teams {
            let what = format!("{} has read orders-{partition}", team.group());
            scene.wait(&what, |_| team.read(*partition).last() == offsets.last());
            assert_same(&what, &team.read(*partition), &offsets);
        }
    }
    read_from_bookmarks(&mut scene, Side::Kafka, &mut bookmarked);
    for ((topic, partition), read) in BOOKMARKED.into_iter().zip(bookmarked) {
        assert_same("read by bookmarks", &read, &scene.same(topic, partition, Committed));
    }
    for partition in 0..2 {
        let log = scene.same("ledger", partition, Committed);
        assert_same("what was committed", &ledger::numbers(&log), &committed);
        // Kafka has only markers in the places of aborted records.
        assert!(scene.here.read("ledger", partition, Uncommitted, None).len() > log.len());
        assert_same(
            "Kafka's ledger",
            &scene.there.read("ledger", partition, Uncommitted, None),
            &log,
        );
    }
    scene.mirror("verify", "");
    teams.iter_mut().for_each(Team::leave);
}

fn wait_written_back(scene: &mut Scene) {
    let ends = |scene: &mut Scene| {
        ["orders", "ledger", "counts"].map(|topic| scene.there.bounds(topic, 0).unwrap().1)
    };
    let before = ends(scene);
    scene.wait("more records are written back", |scene| {
        ends(scene).iter().zip(before).all(|(now, before)| *now > before)
    });
}

/// Waits until every producer, every group and the word count have done more.
fn wait_for_work(scene: &mut Scene, teams: &[Team], words: &mut WordCount) {
    let read =
        || Vec::from_iter(teams.iter().flat_map(|team| [0, 1, 2].map(|at| team.read(at).len())));
    let before = read();
    words.wait_for_work(scene);
    scene.wait("all groups have read more", |_| {
        read().iter().zip(&before).all(|(now, before)| *now >= before + 50)
    });
}

/// A reader without a group, which keeps its next offsets in files as a checkpoint does.
fn read_from_bookmarks(scene: &mut Scene, side: Side, logs: &mut [Log]) {
    for ((topic, partition), log) in BOOKMARKED.into_iter().zip(logs) {
        let file = scene.directory.path().join(format!("{topic}-{partition}.offset"));
        let from = fs::read_to_string(&file).map_or(0, |text| text.parse().unwrap());
        let read = side.inspector(scene).read(topic, partition, Committed, Some(from));
        let (last, _) = read.last().expect("each side has added records");
        fs::write(file, (last + 1).to_string()).unwrap();
        log.extend(read);
    }
}

impl Side {
    fn bootstrap(self, scene: &Scene) -> String {
        match self {
            Self::Kafka => scene.source(),
            Self::Thalweg => scene.thalweg.bootstrap(),
        }
    }

    fn inspector(self, scene: &mut Scene) -> &mut Inspector {
        match self {
            Self::Kafka => &mut scene.there,
            Self::Thalweg => &mut scene.here,
        }
    }
}

impl Team {
    fn all() -> Option<Vec<Self>> {
        let team = |(partition, library)| {
            let (client, acknowledged, members) = (Client::find(library, TEST)?, vec![], vec![]);
            Some(Self { client, partition, producer: None, acknowledged, members })
        };
        (0..).zip(Library::ALL).map(team).collect()
    }

    fn group(&self) -> String {
        format!("{:?}", self.client.library())
    }

    fn start_producer(&mut self, scene: &Scene, side: Side) {
        let (first, at) = (self.acknowledged.len(), ("orders", self.partition));
        let record = move |number| text_record(None, Some(format!("order {}", first + number)));
        self.producer =
            Some(writers::write(self.client, &side.bootstrap(scene), at, "zstd", record));
    }

    fn stop_producer(&mut self) {
        self.acknowledged.extend(self.producer.take().unwrap().stop());
    }

    fn join(&mut self, scene: &Scene, side: Side) {
        let strategy = if self.client.library() == Library::Java { "consumer" } else { "range" };
        let bootstrap = side.bootstrap(scene);
        self.members.push(Member::join(&self.client, bootstrap, "orders", &self.group(), strategy));
    }

    fn leave(&mut self) {
        self.members.last_mut().unwrap().leave();
    }

    /// The offsets that the group has read on all sides, in their order.
    fn read(&self, partition: i32) -> Vec<i64> {
        let events = self.members.iter().flat_map(Member::events);
        let offsets = events.filter_map(|event| match event.what {
            What::Got(offset) if event.partition == partition => Some(offset),
            _ => None,
        });
        offsets.collect()
    }
}
