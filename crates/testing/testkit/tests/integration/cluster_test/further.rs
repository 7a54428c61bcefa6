//! The load's checks of request ids, of its group and of an added partition can each fail, and name their service.

use std::thread::sleep;
use std::time::Duration;

use rustix::process::Signal;
use thalweg_testkit::{Operator, Server, finish};

use super::{FURTHER, SMALL, Started};

#[test]
fn forgotten_request_ids_and_skipped_records_fail_their_checks() {
    let window = Duration::from_secs(1);
    let window_ms = window.as_millis().to_string();
    let brief =
        [("gateway.request_id_window_ms", &*window_ms), ("broker.request_id_grace_ms", "0")];
    let settings = [&SMALL[..], &brief].concat();
    let Some(mut server) = Server::start_with("cluster test", &settings) else { return };
    let (load, topic) = Started::load(&server, "--rate 20 --output json");

    // While the test's member is away, somebody moves its group past a record of an old partition and one of the added partition.
    load.process.signal(Signal::STOP);
    // The last gateway removes its members when it stops.
    server.terminate();
    server.restart();
    for partition in [0, 4] {
        let mut produce = server.command_of(&format!("produce {topic} --partition {partition}"));
        finish(&mut produce, b"skipped\n").expect_success();
    }
    server.ok(&format!("group reset {topic} --topic {topic} --to latest"));
    // The time is the condition here: the ids that the test repeats must have expired.
    sleep(window);
    load.process.signal(Signal::CONT);
    // Two lines of progress are seconds apart, which leaves time for repeats.
    load.await_progress();
    load.await_progress();
    let ended = load.stop(Signal::INT).expect(1);

    let expected = [
        ("broker", "was stored again at offset"),
        ("coordinator", " of partition 0, from offset"),
        ("coordinator", " of partition 4, from offset"),
    ];
    for (name, (service, told)) in FURTHER.into_iter().zip(expected) {
        let check = ended.check(name);
        assert_eq!(check["failed_service"], service, "{check}");
        assert!(check["detail"].as_str().expect("a text").contains(told), "{check}");
    }
}
