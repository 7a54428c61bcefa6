//! The word count of Kafka Streams with `exactly_once_v2`, and the producer of its text.

use std::collections::BTreeMap;
use std::fs;

use thalweg_testkit::history::Clock;
use thalweg_testkit::{Client, Dice, Library, Program};

use super::super::kafka_source::inspector::Isolation::Committed;
use super::super::kafka_source::inspector::Log;
use super::super::kafka_source::writers::{self, Background, text_record};
use super::{Scene, Side, TEST};

pub(super) const GROUP: &str = "words";

type Counts = BTreeMap<String, i64>;

#[derive(Default)]
pub(super) struct WordCount {
    application: Option<Program>,
    producer: Option<Background<Log>>,
    /// Of the text that was acknowledged to the producers that have stopped.
    written: Counts,
}

impl WordCount {
    pub(super) fn new(scene: &mut Scene) -> Self {
        scene.there.ask("create text 1");
        scene.there.ask("create counts 1");
        Self::default()
    }

    /// Each side has a state directory. So the store is restored from the copied changelog after the move. After the return, it goes on
    /// from its old offset in what was written back.
    pub(super) fn start(&mut self, scene: &Scene, side: Side) {
        let (bootstrap, state) =
            (side.bootstrap(scene), scene.directory.path().join(format!("{side:?}")));
        fs::create_dir_all(&state).unwrap();
        let arguments = ["text", GROUP, state.to_str().unwrap(), "counts"];
        let mut command = scene.java.command(&bootstrap, "count-words", &arguments);
        // RocksDB unpacks its library, and a killed process would leave it behind.
        command.env("ROCKSDB_SHAREDLIB_DIR", &state);
        self.application = Some(Program::start("the word count", &mut command, Clock::new()));
        let client = Client::find(Library::Librdkafka, TEST).unwrap();
        self.producer = Some(writers::write(client, &bootstrap, ("text", 0), "none", |number| {
            let mut dice = Dice::new(number as u64);
            text_record(None, Some([(); 3].map(|()| format!("word{}", dice.below(20))).join(" ")))
        }));
    }

    pub(super) fn wait_for_work(&mut self, scene: &mut Scene) {
        let mut first = None;
        scene.wait("more words are counted", |_| {
            // The store is empty until it is restored.
            let total: i64 = self.store().values().sum();
            total > 0 && total >= *first.get_or_insert(total) + 150
        });
    }

    /// The application stops first, so that it leaves text for the other side.
    pub(super) fn stop(&mut self) {
        self.application.take().unwrap().stop();
        self.stop_producer();
    }

    /// The store must count every word once, and the output must have each step of each count once.
    pub(super) fn finish(mut self, scene: &mut Scene) {
        self.stop_producer();
        let total: i64 = self.written.values().sum();
        scene.wait("all words are counted", |scene| {
            scene.there.read("counts", 0, Committed, None).len() as i64 >= total
        });
        assert_eq!(self.store(), self.written);
        self.application.take().unwrap().stop();
        let mut counts = Counts::new();
        for (offset, record) in scene.there.read("counts", 0, Committed, None) {
            let [word, text] =
                [record.key, record.value].map(|it| String::from_utf8(it.unwrap()).unwrap());
            let count = counts.entry(word.clone()).or_default();
            *count += 1;
            assert_eq!(text, format!("{word} {count}"), "at offset {offset}");
        }
        assert_eq!(counts, self.written);
    }

    fn stop_producer(&mut self) {
        for (_, record) in self.producer.take().unwrap().stop() {
            for word in String::from_utf8(record.value.unwrap()).unwrap().split(' ') {
                *self.written.entry(word.to_owned()).or_default() += 1;
            }
        }
    }

    fn store(&mut self) -> Counts {
        let (_, answer) = self.application.as_mut().unwrap().ask("");
        let counts = answer.split(' ').filter_map(|field| field.split_once('='));
        counts.map(|(word, count)| (word.to_owned(), count.parse().unwrap())).collect()
    }
}
