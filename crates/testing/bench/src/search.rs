//! What a search costs: its rate beside a plain fetch of the same records, and a producer's latency beside it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Instant;

use clap::Args;
use thalweg_proto::consumer::v1::consumer_client::ConsumerClient;
use thalweg_proto::consumer::v1::{RecordFilter, SearchOrder, SearchRequest};
use thalweg_proto::producer::v1 as producer;

use crate::compare::table::{Figure, Row, section};
use crate::compare::turns;
use crate::console::{LATENCY, produce_steadily};
use crate::error::Error;
use crate::figures::Figures;
use crate::system::{self, Running, Site};
use crate::{Place, Protocol, doors, grpc};

const PARTITIONS: i32 = 12;
const TOPIC_BYTES: usize = 300_000_000;
const REQUEST_BYTES: usize = 200_000;

/// Items of an order. That makes records of about 100 bytes and 1 kB.
const ITEM_COUNTS: [usize; 2] = [1, 24];

const RATES: &[Figure<[f64; 2]>] = &[
    Figure { name: "100 B records, MB/s", of: |rates| Some(rates[0]), decimals: 0 },
    Figure { name: "1 kB records, MB/s", of: |rates| Some(rates[1]), decimals: 0 },
];

/// Name, text, expression and order. No record matches, so each reads the whole topic.
type Case = (&'static str, &'static str, &'static str, SearchOrder);

const CASES: [Case; 3] = [
    ("text", "Refund", "", SearchOrder::Unspecified),
    ("JSON field", "", "value.total < 0", SearchOrder::Unspecified),
    ("JSON field, newest first", "", "value.total < 0", SearchOrder::NewestFirst),
];

#[derive(Debug, Clone, Args)]
pub(crate) struct Search {
    #[command(flatten)]
    site: Site,
    /// Duration of each run of the producer.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u64).range(1..=3600))]
    seconds: u64,
    /// Number of turns.
    #[arg(long, default_value_t = 7, value_parser = clap::value_parser!(u32).range(1..=1000))]
    rounds: u32,
}

/// A filled topic.
struct Filled {
    place: Place,
    record_count: usize,
}

pub(crate) fn run(Search { site, seconds, rounds }: &Search) -> Result<(), Error> {
    site.clear()?;
    let server = Running::start(site, &system::with_defaults(site).remove(0))?;
    server.make_topic("load", 1)?;
    let topics = [fill(&server, ITEM_COUNTS[0])?, fill(&server, ITEM_COUNTS[1])?];
    let names = CASES.iter().map(|case| case.0).chain(["plain fetch"]);
    let mut rates: Vec<Row<[f64; 2]>> = names.map(|name| (name, Vec::new())).collect();
    let mut latencies: [Row<Figures>; 2] = [("beside a search", Vec::new()), ("alone", Vec::new())];
    for round in 0..*rounds as usize {
        for turn in turns(round, rates.len()) {
            let case = CASES.get(turn);
            rates[turn].1.push([rate(&topics[0], case)?, rate(&topics[1], case)?]);
        }
        for turn in turns(round, 2) {
            let searched = Some(&topics[1]).filter(|_| turn == 0);
            latencies[turn].1.push(produce_beside(&server, searched, *seconds)?);
        }
    }
    for case in &rates[..CASES.len()] {
        let pair = [case.clone(), rates[CASES.len()].clone()];
        println!("{}", std::fmt::from_fn(|f| section(f, "search", RATES, &pair)));
    }
    println!("{}", std::fmt::from_fn(|f| section(f, "producer", LATENCY, &latencies)));
    drop(server);
    site.clear()
}

fn fill(server: &Running, item_count: usize) -> Result<Filled, Error> {
    let topic = format!("orders-{item_count}");
    server.make_topic(&topic, PARTITIONS)?;
    let (server_address, protocol) = (server.address(Protocol::Grpc), Protocol::Grpc);
    let place = Place {
        address: Some(server_address),
        protocol,
        partitions: PARTITIONS,
        ..server.place(&topic)
    };
    let order = |number: usize| {
        let item = |it| format!(r#"{{"sku":"a-{:05}","count":{it},"price":4.5}}"#, number + it);
        let items: Vec<_> = (0..item_count).map(item).collect();
        format!(
            r#"{{"id":{number},"customer":{{"name":"Ada"}},"items":[{}],"total":12.5}}"#,
            items.join(",")
        )
    };
    let record =
        |number| producer::Record { value: Some(order(number).into()), ..Default::default() };
    let records: Vec<_> = (0..REQUEST_BYTES / order(1000).len()).map(record).collect();
    let mut stream = grpc::Producer::open(&place, &(0..PARTITIONS).collect::<Vec<_>>())?;
    for partition in (0..PARTITIONS).cycle().take(TOPIC_BYTES / REQUEST_BYTES) {
        let records = producer::Records { records: records.clone() };
        stream.send_request(producer::ProduceRequest {
            topic: topic.clone(),
            partition: Some(partition),
            payload: Some(producer::produce_request::Payload::Records(records)),
            ..Default::default()
        })?;
        stream.take_response()?;
    }
    Ok(Filled { place, record_count: records.len() * (TOPIC_BYTES / REQUEST_BYTES) })
}

/// In MB/s. Without a case, of a plain fetch.
fn rate(topic: &Filled, case: Option<&Case>) -> Result<f64, Error> {
    let begun = Instant::now();
    match case {
        Some(case) => search(topic, case)?,
        None => doors::read_grpc(&topic.place, topic.record_count)?,
    }
    Ok(TOPIC_BYTES as f64 / 1e6 / begun.elapsed().as_secs_f64())
}

fn search(
    Filled { place, record_count }: &Filled,
    (_, text, expression, order): &Case,
) -> Result<(), Error> {
    let (contains, expression) = ((*text).to_owned(), (*expression).to_owned());
    let mut request = SearchRequest {
        topic: place.topic.clone(),
        filter: Some(RecordFilter { contains, expression, ..RecordFilter::default() }),
        order: (*order).into(),
        ..Default::default()
    };
    grpc::runtime()?.block_on(async {
        let mut client = ConsumerClient::new(thalweg_rpc::channel(&place.address().to_string())?);
        let mut searched = 0;
        while searched < *record_count as u64 {
            let page = client.search(request.clone()).await?.into_inner();
            if page.searched_offsets == 0 || page.undecided_records > 0 {
                return Err(Error::Malformed("the search has left records out"));
            }
            searched += page.searched_offsets;
            request.ranges = page.remaining;
        }
        Ok(())
    })
}

fn produce_beside(
    server: &Running,
    searched: Option<&Filled>,
    seconds: u64,
) -> Result<Figures, Error> {
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let searching = scope.spawn(|| {
            while let Some(topic) = searched.filter(|_| !is_over.load(Ordering::Relaxed)) {
                search(topic, &CASES[1])?;
            }
            Ok(())
        });
        let produced = produce_steadily(server, seconds);
        is_over.store(true, Ordering::Relaxed);
        searching.join().expect("it returns its errors").and(produced)
    })
}
