//! What the console costs: the time of its pages with few and with many topics, and a producer's latency beside open pages.

use std::fmt;
use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

use clap::Args;

use crate::compare::table::{Figure, Row, section};
use crate::compare::turns;
use crate::error::Error;
use crate::figures::Figures;
use crate::system::{self, Running, Site};
use crate::{Produce, Protocol, kafka, produce};

/// More than one page of the list, so that both servers render the same number of rows.
const FEW_TOPICS: u32 = 60;
const LOADED: &str = "load";

const TIMED_PAGES: [&str; 3] = ["/", "/topics", "/topic?topic=load"];
/// Open pages are taken from these in turn.
const OPEN_PAGES: [&str; 5] =
    ["/", "/topics", "/topic?topic=load", "/topic/tail?topic=load", "/groups"];

const SURVEY_TIME_MAX: Duration = Duration::from_secs(60);

/// A round takes the median of so many loads of a page.
const LOADS: usize = 51;

/// The producer's bytes a second, in batches of 16 KiB.
const RATE: u64 = 10_000_000;

const PAGE_TIMES: &[Figure<[f64; 3]>] = &[
    Figure { name: "cluster, ms", of: |ms| Some(ms[0]), decimals: 2 },
    Figure { name: "topics, ms", of: |ms| Some(ms[1]), decimals: 2 },
    Figure { name: "one topic, ms", of: |ms| Some(ms[2]), decimals: 2 },
];

pub(crate) const LATENCY: &[Figure<Figures>] = &[
    Figure { name: "median ms", of: |f| f.answered_ms(0.5), decimals: 2 },
    Figure { name: "p99 ms", of: |f| f.answered_ms(0.99), decimals: 2 },
    Figure { name: "CPU s/GB", of: Figures::cpu_seconds_per_gigabyte, decimals: 2 },
];

#[derive(Debug, Clone, Args)]
pub(crate) struct Console {
    #[command(flatten)]
    site: Site,
    /// Number of topics of the larger server.
    #[arg(long, default_value_t = 10_000)]
    topics: u32,
    /// Number of live pages that are open beside the producer.
    #[arg(long, default_value_t = 10)]
    open_pages: usize,
    /// Duration of each run of the producer.
    #[arg(long, default_value_t = 6, value_parser = clap::value_parser!(u64).range(1..=3600))]
    seconds: u64,
    /// Number of turns.
    #[arg(long, default_value_t = 7, value_parser = clap::value_parser!(u32).range(1..=1000))]
    rounds: u32,
}

struct Table {
    pages: [Row<[f64; 3]>; 2],
    producer: [Row<Figures>; 2],
}

pub(crate) fn run(arguments: &Console) -> Result<(), Error> {
    let sites = [arguments.site.part(0), arguments.site.part(1)];
    let mut table = Table {
        pages: [("many topics", Vec::new()), ("few topics", Vec::new())],
        producer: [("pages open", Vec::new()), ("none open", Vec::new())],
    };
    let few = start(&sites[1], FEW_TOPICS)?;
    for round in 0..arguments.rounds as usize {
        for turn in turns(round, 2) {
            let open_pages = [arguments.open_pages, 0][turn];
            table.producer[turn].1.push(produce_beside(&few, open_pages, arguments.seconds)?);
        }
    }
    let servers = [start(&sites[0], arguments.topics)?, few];
    for round in 0..arguments.rounds as usize {
        for turn in turns(round, 2) {
            table.pages[turn].1.push(time_pages(servers[turn].http_address())?);
        }
    }
    println!("{table}");
    drop(servers);
    sites.iter().try_for_each(Site::clear)
}

/// Returns once the console has seen all topics.
fn start(site: &Site, topics: u32) -> Result<Running, Error> {
    site.clear()?;
    let running = Running::start(site, &system::with_defaults(site).remove(0))?;
    running.make_topic(LOADED, 1)?;
    let mut connection = kafka::Connection::open(running.address(Protocol::Kafka))?;
    for number in 1..topics {
        kafka::create_topic(&mut connection, &format!("topic-{number:05}"), 1, 1, &[])?;
    }
    let address = running.http_address();
    let counted = Instant::now();
    while !load(address, "/")?.replace(',', "").contains(&format!("<dd>{topics}</dd>")) {
        if counted.elapsed() > SURVEY_TIME_MAX {
            return Err(Error::Malformed("the console does not count all topics"));
        }
        thread::sleep(Duration::from_millis(500));
    }
    Ok(running)
}

fn produce_beside(server: &Running, open_pages: usize, seconds: u64) -> Result<Figures, Error> {
    let paths = OPEN_PAGES.iter().cycle().take(open_pages);
    let streams = paths.map(|path| request(server.http_address(), path, "text/event-stream"));
    let streams: Vec<_> = streams.collect::<Result<_, _>>()?;
    thread::scope(|scope| {
        for mut stream in &streams {
            scope.spawn(move || io::copy(&mut stream, &mut io::sink()));
        }
        let produced = produce_steadily(server, seconds);
        // That ends the threads. A stream that has ended already needs nothing.
        streams.iter().for_each(|stream| drop(stream.shutdown(Shutdown::Both)));
        produced
    })
}

/// To the topic `load`.
pub(crate) fn produce_steadily(server: &Running, seconds: u64) -> Result<Figures, Error> {
    let at_full_speed = Produce::at_full_speed(server.place(LOADED), RATE * seconds);
    produce::run(&Produce { batch_bytes: 16 << 10, rate: Some(RATE), ..at_full_speed })
}

/// The median for each page, in milliseconds.
fn time_pages(address: SocketAddr) -> Result<[f64; 3], Error> {
    let mut medians = [0.0; 3];
    for (median, path) in medians.iter_mut().zip(TIMED_PAGES) {
        let time = |_| {
            let begun = Instant::now();
            load(address, path).map(|_| begun.elapsed())
        };
        let mut times: Vec<_> = (0..LOADS).map(time).collect::<Result<_, _>>()?;
        times.sort_unstable();
        *median = times[LOADS / 2].as_secs_f64() * 1e3;
    }
    Ok(medians)
}

fn load(address: SocketAddr, path: &str) -> Result<String, Error> {
    let mut page = String::new();
    request(address, path, "text/html")?.read_to_string(&mut page)?;
    Ok(page)
}

/// Fails unless the status is 200.
fn request(address: SocketAddr, path: &str, accept: &str) -> Result<TcpStream, Error> {
    const OK: [u8; 12] = *b"HTTP/1.1 200";
    let mut stream = TcpStream::connect(address)?;
    let head = format!(
        "GET {path} HTTP/1.1\r\nHost: {address}\r\nAccept: {accept}\r\nConnection: close\r\n\r\n"
    );
    stream.write_all(head.as_bytes())?;
    let mut status = [0; OK.len()];
    stream.read_exact(&mut status)?;
    if status == OK { Ok(stream) } else { Err(Error::Malformed("the console refused a page")) }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        section(f, "page", PAGE_TIMES, &self.pages)?;
        writeln!(f)?;
        section(f, "producer", LATENCY, &self.producer)
    }
}
