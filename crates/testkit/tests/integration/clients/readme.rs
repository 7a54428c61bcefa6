//! The README's example, on a server that has never had a group.

use thalweg_testkit::documents::{blocks, read};
use thalweg_testkit::{Client, Library, Server, finish};

#[test]
fn the_python_example_prints_its_record_and_leaves_its_group() {
    let test = "the README's Python";
    let Some(server) = Client::find(Library::Librdkafka, test).and_then(|_| Server::start(test))
    else {
        return;
    };
    let example =
        blocks(&read("README.md")).into_iter().find(|block| block.language() == "python").unwrap();
    let example = example.text.replace("127.0.0.1:9092", &server.kafka().to_string());
    assert_eq!(finish(&mut Client::python(), example.as_bytes()).expect_success(), "0 0 b'12'\n");
    let empty = finish(&mut server.command(&["group", "list", "--state", "empty"]), b"");
    assert!(empty.expect_success().contains("billing"));
}
