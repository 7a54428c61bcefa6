//! Coordinators that die, stand still and are cut off while groups read and commit: another one takes over, nothing is read by nobody, and
//! nothing committed is lost.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use thalweg_testkit::members::{
    Member, What, assert_commits_never_go_back, assert_owned_by_one, wait_until_read,
    wait_until_shared,
};
use thalweg_testkit::network::{Fault, Party};
use thalweg_testkit::{
    Client, Cluster, Library, Operator as _, RecordLine, Shape, finish, wait_until,
};

const PARTITIONS: i32 = 4;
const RECORDS_PER_ROUND: i64 = 50;

/// Of the members: the shortest that is allowed.
const SESSION: Duration = Duration::from_secs(6);

/// Two coordinators, and several groups that read one topic, so that each coordinator has some.
struct Trial {
    cluster: Cluster,
    client: Client,
    groups: Vec<Vec<Member>>,
    /// Of every partition.
    end: i64,
}

impl Trial {
    fn start(test: &str) -> Option<Self> {
        let client = Client::find(Library::Librdkafka, test)?;
        let shape = Shape::new(1, 1, 0)
            .short_sessions()
            .coordinators(2)
            // The default, which is longer than the members' sessions.
            .with("broker.session_timeout_ms", "9000")
            .with("coordinator.groups.initial_rebalance_delay_ms", "300")
            .with("broker.offsets_topic_partitions", "4");
        let cluster = Cluster::start(test, &shape)?;
        let bootstrap = cluster.bootstrap();
        client.run(&bootstrap, "create", &["topic", &PARTITIONS.to_string()]).expect_success();
        let join = |group: &str| Member::join(&client, &bootstrap, "topic", group, "range");
        let groups = ["a", "b", "c", "d"].map(|group| vec![join(group), join(group)]).into();
        let mut trial = Self { cluster, client, groups, end: 0 };
        trial.read_on();
        Some(trial)
    }

    /// Every group reads what is new.
    fn read_on(&mut self) {
        self.read_on_after_producing_at(&self.cluster.bootstrap());
    }

    fn read_on_after_producing_at(&mut self, bootstrap: &str) {
        for partition in 0..PARTITIONS {
            self.client.produce(bootstrap, "topic", partition, "none", &records());
        }
        self.end += RECORDS_PER_ROUND;
        for members in &self.groups {
            wait_until_read(members, PARTITIONS, self.end);
        }
    }

    /// How often a member has lost a partition so far.
    fn losses(&self) -> usize {
        let events = self.groups.iter().flatten().flat_map(Member::events);
        events.filter(|event| event.what == What::Lost).count()
    }

    fn end(mut self) {
        for members in &mut self.groups {
            members.iter_mut().for_each(Member::leave);
            assert_owned_by_one(members);
            assert_commits_never_go_back(members);
        }
    }
}

fn records() -> Vec<RecordLine> {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).expect("it is after 1970");
    let timestamp_ms = i64::try_from(since.as_millis()).expect("it is before the year 200,000,000");
    let record = |i: i64| RecordLine {
        timestamp_ms,
        key: None,
        value: Some(vec![i as u8]),
        headers: vec![],
    };
    (0..RECORDS_PER_ROUND).map(record).collect()
}

#[test]
fn groups_survive_coordinators_that_die_and_stand_still() {
    let Some(mut trial) = Trial::start("groups survive their coordinators") else { return };
    trial.cluster.kill(Party::Coordinator(1));
    trial.read_on();
    trial.cluster.restart(Party::Coordinator(1));
    trial.read_on();

    trial.cluster.pause(Party::Coordinator(2));
    trial.read_on();
    trial.cluster.resume(Party::Coordinator(2));
    trial.read_on();
    trial.end();
}

/// Clients reach it all the time, and it answers them: what they are told is where else to go.
#[test]
fn a_coordinator_that_is_cut_off_sends_its_clients_on() {
    let Some(mut trial) = Trial::start("a coordinator is cut off") else { return };
    trial.groups.iter().for_each(|members| wait_until_shared(members));
    let losses = trial.losses();
    for (number, fault) in [(1, Fault::Hold), (2, Fault::Cut)] {
        let party = Party::Coordinator(number);
        trial.cluster.isolate(party, fault);
        let sessions_end = Instant::now() + SESSION + Duration::from_secs(1);
        trial.read_on();
        // A producer needs an id, and may ask for it at any node that it knows.
        let cut_off = trial.cluster.kafka_itself(party);
        trial.read_on_after_producing_at(&format!("{cut_off},{}", trial.cluster.bootstrap()));
        std::thread::sleep(sessions_end.saturating_duration_since(Instant::now()));
        assert_eq!(trial.losses(), losses, "members lost their sessions: {fault:?}");
        trial.cluster.network().heal();
        trial.cluster.wait_ready(party);
        trial.read_on();
    }
    trial.end();
}

/// On a busy machine, the coordinator may be the only node that runs for some seconds. It then has neither its lease nor its log.
#[test]
fn a_list_of_groups_is_complete_or_fails() {
    let shape = Shape::new(1, 1, 1).coordinators(1).with("broker.offsets_topic_partitions", "1");
    let Some(mut cluster) = Cluster::start("lists of groups", &shape) else { return };
    cluster.ok("topic create jobs --partitions 1");
    cluster.ok("queue create workers --topic jobs");
    let is_listed = |cluster: &Cluster| {
        let listed = finish(&mut cluster.command_of("group list"), b"");
        let names = String::from_utf8_lossy(&listed.stdout);
        assert!(names.contains("workers") || !listed.status.success(), "it is left out: {names}");
        listed.status.success()
    };
    wait_until("the group is listed", || is_listed(&cluster));

    let stalled = [Party::Controller(1), Party::Broker(1)];
    stalled.iter().for_each(|party| cluster.pause(*party));
    wait_until("the list fails", || !is_listed(&cluster));
    stalled.iter().for_each(|party| cluster.resume(*party));
    wait_until("the group is listed again", || is_listed(&cluster));

    assert!(cluster.terminate(Party::Coordinator(1)).success());
    wait_until("the list fails for want of a coordinator", || {
        let listed = finish(&mut cluster.command_of("group list"), b"");
        assert!(!listed.status.success());
        listed.stderr.contains("no coordinator is live")
    });
}
