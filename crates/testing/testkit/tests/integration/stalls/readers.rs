//! A reader of a backlog for each way to read. It reads nothing until it is told to.

use std::io::{self, BufRead as _, BufReader, ErrorKind, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};

use socket2::{Domain, Socket, Type};
use thalweg_proto::admin::v1 as a;
use thalweg_proto::consumer::v1 as c;
use thalweg_proto::queue::v1 as q;
use thalweg_record::{Batches, DecompressLimits, records};

use super::PATIENCE;
use super::backlog::{Backlog, Place};
use super::calls::{Call, Client, End, SMALL_WINDOW};
use super::gateway::Gateway;
use crate::retries::streams::subscription;

/// More than any response has without a record.
const NOTICE_BYTES_MAX: usize = 900;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Way {
    Read,
    FetchStream,
    Batches,
    Subscribe,
    PacedSubscribe,
    Receive,
    Fetch,
    Take,
    Events,
    FilteredEvents,
    Pages,
}

impl Way {
    pub(super) fn is_event_stream(self) -> bool {
        matches!(self, Self::Events | Self::FilteredEvents)
    }
}

/// Opens readers, each of which gets the whole backlog.
pub(super) struct Readers {
    pub(super) client: Client,
    http: SocketAddr,
    way: Way,
    backlog: Backlog,
}

pub(super) struct Reader {
    pub(super) largest_message_bytes: usize,
    group: String,
    response: Response,
    /// The next one of each partition.
    offsets: Vec<i64>,
}

enum Response {
    Grpc(Box<Call>),
    Http(BufReader<TcpStream>),
}

impl Readers {
    pub(super) fn new(gateway: &Gateway, window_bytes: u32, way: Way, backlog: Backlog) -> Self {
        Self { client: gateway.client(window_bytes), http: gateway.http, way, backlog }
    }

    /// `name` sets their groups apart from all others.
    pub(super) fn open(&mut self, name: &str, count: usize) -> Vec<Reader> {
        let groups: Vec<_> = (0..count).map(|number| format!("{name} {number}")).collect();
        if matches!(self.way, Way::Receive | Way::Take) {
            groups.chunks(1_000).for_each(|groups| self.configure_queues(groups));
        }
        let open = |group: String| {
            let offsets = self.backlog.start();
            let response = self.ask(&group, &offsets);
            Reader { largest_message_bytes: 0, group, response, offsets }
        };
        groups.into_iter().map(open).collect()
    }

    pub(super) fn read_to_end(&mut self, reader: &mut Reader) -> Result<(), End> {
        self.read_until(reader, self.backlog.end() * i64::from(self.backlog.partitions))
    }

    /// Fails unless every record comes once, and in the order of its partition.
    pub(super) fn read_until(&mut self, reader: &mut Reader, record_count: i64) -> Result<(), End> {
        loop {
            let places = self.read(&mut reader.response)?;
            let bytes = places.len() * self.backlog.record_bytes;
            reader.largest_message_bytes = reader.largest_message_bytes.max(bytes);
            for (partition, offset) in places {
                assert_eq!(offset, reader.offsets[partition], "in partition {partition}");
                reader.offsets[partition] += 1;
            }
            if reader.offsets.iter().sum::<i64>() >= record_count {
                return Ok(());
            }
            if matches!(self.way, Way::Fetch | Way::Take | Way::Pages) {
                reader.response = self.ask(&reader.group, &reader.offsets);
            }
        }
    }

    /// A new reader, which reads everything at once.
    #[track_caller]
    pub(super) fn read_all(&mut self, name: &str) -> Reader {
        let mut reader = self.open(name, 1).remove(0);
        assert_eq!(self.read_to_end(&mut reader), Ok(()), "{name}, at {:?}", reader.offsets);
        reader
    }

    /// A lock that expired would repeat its record. Hundreds of dead-letter topics would be a load of their own.
    fn configure_queues(&mut self, groups: &[String]) {
        let configs = [
            ("share.auto.offset.reset", "earliest"),
            ("share.record.lock.duration.ms", "3600000"),
            ("share.isolation.level", "read_uncommitted"),
            ("thalweg.share.retry.backoff.ms", "0"),
            ("errors.deadletterqueue.topic.name", ""),
        ];
        let changes = configs.map(|(name, value)| a::ConfigChange {
            name: name.into(),
            change: Some(a::config_change::Change::Set(value.into())),
        });
        let alteration = |group: &String| {
            let resource = Some(a::config_resource::Resource::Group(group.clone()));
            let resource = Some(a::ConfigResource { resource });
            a::ConfigAlteration { resource, changes: changes.to_vec() }
        };
        let alterations = groups.iter().map(alteration).collect();
        let request = with!(a::AlterConfigsRequest { alterations });
        let mut call = self.client.unary("admin.v1.Admin/AlterConfigs", &request);
        let altered = call.read::<a::AlterConfigsResponse>().unwrap().resources;
        assert!(altered.iter().all(|it| it.error.is_none()), "{altered:?}");
    }

    fn ask(&mut self, group: &str, offsets: &[i64]) -> Response {
        let (topic, partitions) = (self.backlog.topic, self.backlog.at(offsets));
        let (group_id, topics) = (group.to_owned(), vec![topic.to_owned()]);
        let cursor = partitions.iter().map(|it| format!("{}:{}", it.partition, it.offset));
        let cursor = cursor.collect::<Vec<_>>().join(",");
        let call = match self.way {
            Way::Read => {
                let request = with!(c::ReadRequest { topic: topic.into(), cursor, follow: true });
                self.client.unary("consumer.v1.Consumer/Read", &request)
            }
            Way::FetchStream => fetch_stream(&mut self.client, partitions, c::FetchFormat::Records),
            Way::Batches => fetch_stream(&mut self.client, partitions, c::FetchFormat::Batches),
            Way::Subscribe | Way::PacedSubscribe => {
                let paced = self.way == Way::PacedSubscribe;
                subscribe(
                    &mut self.client,
                    c::SubscribeStart { paced, ..subscription(group, topic) },
                )
            }
            Way::Receive => {
                let start = with!(q::ReceiveStart { group_id, topics, max_unsettled: 10_000 });
                receive(&mut self.client, start)
            }
            Way::Fetch => {
                let request = with!(c::FetchRequest { partitions });
                self.client.unary("consumer.v1.Consumer/Fetch", &request)
            }
            Way::Take => {
                let (max_records, max_wait_ms) = (10_000, 60_000);
                let request = with!(q::TakeRequest { group_id, topics, max_records, max_wait_ms });
                self.client.unary("queue.v1.Queue/Take", &request)
            }
            Way::Events => return self.get("from=earliest", "text/event-stream"),
            Way::FilteredEvents => {
                return self.get("from=earliest&where=true", "text/event-stream");
            }
            Way::Pages => {
                let query = format!("limit=100000&from={cursor}");
                return self.get(&query, "application/x-ndjson");
            }
        };
        Response::Grpc(call.into())
    }

    /// With HTTP/1.0, the body is not cut into chunks.
    fn get(&self, query: &str, media_type: &str) -> Response {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        socket.set_recv_buffer_size(SMALL_WINDOW as usize).unwrap();
        socket.set_read_timeout(Some(PATIENCE)).unwrap();
        socket.connect(&self.http.into()).unwrap();
        let (mut socket, topic, host) = (TcpStream::from(socket), self.backlog.topic, self.http);
        let request = format!(
            "GET /v1/topics/{topic}/records?{query} HTTP/1.0\r\nHost: {host}\r\nAccept: {media_type}\r\n\r\n"
        );
        socket.write_all(request.as_bytes()).unwrap();
        Response::Http(BufReader::new(socket))
    }

    /// Reads one message, event or page.
    fn read(&self, response: &mut Response) -> Result<Vec<Place>, End> {
        let call = match response {
            Response::Grpc(call) => call,
            Response::Http(lines) => return self.read_lines(lines),
        };
        let deliveries = match self.way {
            Way::Receive => call.read::<q::ReceiveResponse>()?.deliveries,
            Way::Take => call.read::<q::TakeResponse>()?.deliveries,
            _ => Vec::new(),
        };
        let read = match self.way {
            Way::Read => call.read::<c::ReadResponse>()?.records,
            _ => Vec::new(),
        };
        let partitions = match self.way {
            Way::FetchStream | Way::Batches => call.read::<c::FetchStreamResponse>()?.partitions,
            Way::Fetch => call.read::<c::FetchResponse>()?.partitions,
            Way::Subscribe | Way::PacedSubscribe => {
                match call.read::<c::SubscribeResponse>()?.message {
                    Some(c::subscribe_response::Message::Records(records)) => {
                        acknowledge(call, &records.partitions);
                        records.partitions
                    }
                    _ => Vec::new(),
                }
            }
            _ => Vec::new(),
        };
        assert!(
            deliveries.iter().all(|it| it.record.iter().all(|own| own.partition == it.partition))
        );
        let delivered = deliveries.iter().flat_map(|it| &it.record);
        let fetched = partitions.iter().inspect(|it| assert_eq!(it.error, None));
        let all = delivered.chain(&read).chain(fetched.flat_map(|it| &it.records));
        let mut places: Vec<_> = all.map(|it| self.backlog.place_of(it.value())).collect();
        for batch in partitions.iter().flat_map(|it| &it.batches).flat_map(|it| Batches::new(it)) {
            let unpacked = records(batch.unwrap().1, &DecompressLimits::default()).unwrap();
            let values = unpacked.iter().map(|record| record.unwrap().value.unwrap());
            places.extend(values.map(|value| self.backlog.place_of(value)));
        }
        Ok(places)
    }

    fn read_lines(&self, response: &mut BufReader<TcpStream>) -> Result<Vec<Place>, End> {
        let mut places = Vec::new();
        for line in response.lines() {
            let line = line?;
            let is_refused = line.starts_with("HTTP/") && !line.ends_with("200 OK");
            if is_refused || line == "event: failure" {
                return Err(End::Failed(line));
            }
            let Some((_, rest)) = line.split_once(r#""value":""#) else { continue };
            let (value, _) = rest.rsplit_once(r#"","headers""#).ok_or(End::Evicted)?;
            places.push(self.backlog.place_of(value.as_bytes()));
            if self.way.is_event_stream() {
                return Ok(places);
            }
        }
        if self.way == Way::Pages { Ok(places) } else { Err(End::Evicted) }
    }
}

impl Reader {
    /// Waits for the status line of an HTTP response. A refusal fails with all its text.
    pub(super) fn read_status(&mut self) -> Result<(), End> {
        let Response::Http(response) = &mut self.response else {
            panic!("gRPC has no status line")
        };
        let mut text = String::new();
        response.read_line(&mut text)?;
        if text.ends_with("200 OK\r\n") {
            return Ok(());
        }
        response.read_to_string(&mut text)?;
        Err(End::Failed(text))
    }

    /// Whether records have begun to arrive. An HTTP response shows its end only to a reader.
    pub(super) fn is_served(&mut self) -> Result<bool, End> {
        let bytes = match &mut self.response {
            Response::Grpc(call) => call.unread_bytes()?,
            Response::Http(response) => {
                let socket = response.get_ref();
                socket.set_nonblocking(true)?;
                let peeked = socket.peek(&mut [0; NOTICE_BYTES_MAX + 1]);
                socket.set_nonblocking(false)?;
                match peeked {
                    Err(error) if error.kind() == ErrorKind::WouldBlock => 0,
                    peeked => peeked?,
                }
            }
        };
        Ok(bytes > NOTICE_BYTES_MAX)
    }
}

/// Fails if one has ended.
pub(super) fn count_served(readers: &mut [Reader]) -> usize {
    let served = readers.iter_mut().map(|it| it.is_served().expect("no stalled reader is ended"));
    served.filter(|is_served| *is_served).count()
}

pub(super) fn fetch_stream(
    client: &mut Client,
    partitions: Vec<c::FetchPartition>,
    format: c::FetchFormat,
) -> Call {
    let start = with!(c::FetchStreamStart { partitions, format: format.into() });
    let message = Some(c::fetch_stream_request::Message::Start(start));
    client.stream("consumer.v1.Consumer/FetchStream", &c::FetchStreamRequest { message })
}

pub(super) fn subscribe(client: &mut Client, start: c::SubscribeStart) -> Call {
    let message = Some(c::subscribe_request::Message::Start(start));
    client.stream("consumer.v1.Consumer/Subscribe", &c::SubscribeRequest { message })
}

pub(super) fn receive(client: &mut Client, start: q::ReceiveStart) -> Call {
    let message = Some(q::receive_request::Message::Start(start));
    client.stream("queue.v1.Queue/Receive", &q::ReceiveRequest { message })
}

pub(super) fn acknowledge(call: &mut Call, fetched: &[c::FetchedPartition]) {
    let position = |it: &c::FetchedPartition| c::PartitionPosition {
        topic: it.topic.clone(),
        partition: it.partition,
        offset: it.next_offset,
    };
    let positions = c::PartitionPositions { partitions: fetched.iter().map(position).collect() };
    call.send(&c::SubscribeRequest {
        message: Some(c::subscribe_request::Message::Ack(positions)),
    });
}

impl From<io::Error> for End {
    fn from(error: io::Error) -> Self {
        Self::Failed(error.to_string())
    }
}
