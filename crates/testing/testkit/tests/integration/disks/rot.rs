//! A byte of a segment changes after consumers have read it (D2).

use std::fs;
use std::os::unix::fs::FileExt as _;

use thalweg_kafka::messages::FetchResponse;
use thalweg_testkit::{Folder, Server};

use crate::hostile::wire::Connection;
use crate::hostile::witness::{VICTIM, Witness};
use crate::hostile::words::{FETCH, fetch_request};

const VALUE_BYTES: usize = 100_000;

#[test]
fn a_consumer_without_tls_gets_no_damaged_byte_from_the_page_cache() {
    let Some(mut server) = Server::start("a rotten page") else { return };
    let mut witness = Witness::begin(server.kafka());
    for _ in 0..8 {
        witness.produce(VICTIM, &vec![7; VALUE_BYTES]);
    }
    // Afterwards the records are only in the segment.
    assert!(server.terminate().success());
    server.restart();
    let mut reader = Connection::open(server.kafka());
    let mut fetch = |offset| {
        let response: FetchResponse = reader.call(FETCH, fetch_request(VICTIM, offset));
        let partition = &response.responses[0].partitions[0];
        let records = partition.records.iter().map(|it| &it[..]).collect::<Vec<_>>().concat();
        (partition.error_code, records)
    };
    let (_, whole) = fetch(0);
    assert!(whole.len() > 8 * VALUE_BYTES && fetch(0).1 == whole);

    // The page cache now has what it would load from a damaged disk for another program.
    let segment = Folder::new(&server.data_directory(), VICTIM, 0).files(".log").remove(0);
    let damaged_at = 4 * VALUE_BYTES + VALUE_BYTES / 2;
    let file = fs::File::options().write(true).open(segment).expect("it is ours");
    file.write_all_at(&[9], damaged_at as u64).expect("it can be written");

    let (_, sound) = fetch(0);
    assert!((4 * VALUE_BYTES..damaged_at).contains(&sound.len()), "{} bytes", sound.len());
    assert!(whole.starts_with(&sound));
    // The witness's own record has offset 0.
    let (error, records) = fetch(5);
    assert!(error != 0 && records.is_empty(), "error {error} with {} bytes", records.len());
}
