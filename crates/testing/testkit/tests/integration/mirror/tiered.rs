//! Mirror topics with a remote log.

use thalweg_testkit::history::Clock;
use thalweg_testkit::{Client, Library, Operator, Program, Server, wait_until};

use super::{Target, assert_same, lines, produce, wait_copied};

#[test]
fn a_log_that_starts_late_is_read_from_the_bucket_at_its_offsets() {
    let test = "mirror: tiered";
    let Some(source) = Server::start(test) else { return };
    let settings = [("broker.log.retention_check_interval_ms", "200")];
    let Some(mut here) = Target::start(test, &source, &settings) else { return };
    produce(&source, "orders", 0..5_000);
    produce(&source, "orders", 5_000..5_100);
    // The log start is inside a batch.
    source.ok("topic delete-records orders --partition 0 --before 5050");
    let _copier = here.copier();
    wait_copied(&here, "orders", 5_100);
    here.ok("config set topic orders remote.storage.enable=true local.retention.bytes=0");
    produce(&source, "orders", 5_100..5_200);
    wait_until("only the bucket has the records", || {
        let partition = here.partition("orders", 0);
        partition["archive_end_offset"] == 5_200 && partition["size_bytes"] == 0
    });
    assert_eq!(here.partition("orders", 0)["start_offset"], 5_050);
    assert_same(&source, &here, "orders");

    source.ok("topic delete-records orders --partition 0 --before 5150");
    wait_until("the log start follows", || here.partition("orders", 0)["start_offset"] == 5_150);
    here.ok("mirror verify mirror.toml");
    here.ok("mirror promote mirror.toml orders --producers-stopped");
    here.server.kill();
    here.server.restart();
    produce(&here, "orders", 5_200..5_210);
    // Each record's value is its offset.
    assert_eq!(here.ok("consume orders"), lines(5_150..5_210));
    assert_eq!(here.ok(r"consume orders --format %o\n"), lines(5_150..5_210));
}

#[test]
fn a_transaction_that_stays_open_in_a_copy_holds_up_no_backup() {
    let test = "mirror: backup";
    let Some(client) = Client::find(Library::Librdkafka, test) else { return };
    let Some((source, here)) = Target::with_source(test) else { return };
    produce(&source, "orders", 0..3);
    let mut command = client.command(source.kafka(), "transact", &["payer", "orders"]);
    let mut payer = Program::start("payer", &mut command, Clock::new());
    payer.say("send orders 0 open");
    assert_eq!(payer.ask("poll").1, "polled");
    let copier = here.copier();
    wait_copied(&here, "orders", 4);
    drop(copier);
    here.ok("config set topic orders remote.storage.enable=true");
    here.ok("backup now");
    assert_eq!(here.partition("orders", 0)["archive_end_offset"], 3);
}
