//! A server that does nothing but what every durable answer needs: it receives, writes past the page cache, flushes and answers.
//!
//! No rule, no checksum, no log that could be read, and each byte is copied once, out of the kernel, unless it came before the rest of its
//! request. What a real server costs above it is
//! its own; what this one costs is the machine's. It speaks to `thalweg-bench produce` only.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::thread;

use bytes::{BufMut as _, BytesMut};
use clap::Args;
use thalweg_env::fs::{BLOCK_BYTES, BlockBuffer, Fs as _, OpenMode, RealFs};
use thalweg_kafka::ApiKey;

use crate::error::Error;

/// What is received before it is written: many batches of usual size, or one of the largest.
const BUFFER_BYTES: usize = 32 << 20;

/// The file is written over and over, as a recycled journal is.
const FILE_BYTES: u64 = 64 << 20;

const LENGTH_BYTES: usize = 4;

/// How answers to Produce and ListOffsets begin: one topic without a name, and its partition 0.
pub(crate) const PARTITION: [u8; 14] = [0, 0, 0, 1, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0];

#[derive(Debug, Clone, Args)]
pub(crate) struct Bare {
    #[arg(long, default_value = "127.0.0.1:9092")]
    address: SocketAddr,
    /// Existing directory on the disk to measure. One file is created per connection.
    #[arg(long)]
    dir: PathBuf,
    /// Append to the file like a segment, instead of overwriting the same blocks like a journal.
    #[arg(long)]
    growing: bool,
}

/// Serves until it is ended.
pub(crate) fn run(arguments: &Bare) -> Result<(), Error> {
    let listener = TcpListener::bind(arguments.address)?;
    for (number, stream) in listener.incoming().enumerate() {
        let (stream, path) = (stream?, arguments.dir.join(format!("bare-{number}")));
        let growing = arguments.growing;
        thread::spawn(move || {
            if let Err(error) = serve(stream, &path, growing) {
                eprintln!("connection failed: {error}");
            }
        });
    }
    Ok(())
}

fn serve(mut stream: TcpStream, path: &Path, growing: bool) -> Result<(), Error> {
    stream.set_nodelay(true)?;
    let file = RealFs.open(path, OpenMode::CreateOrTruncate)?;
    let mut buffer = BlockBuffer::new(BUFFER_BYTES);
    let written_ahead = if growing { 0 } else { FILE_BYTES };
    for position in (0..written_ahead).step_by(BUFFER_BYTES) {
        file.write_blocks_at(&buffer, position)?;
    }
    file.sync_all()?;
    let (mut filled, mut position) = (0, 0);
    loop {
        let read = stream.read(&mut buffer[filled..])?;
        if read == 0 {
            return Ok(());
        }
        filled += read;
        let (whole, answers, has_records) = answer(&buffer[..filled])?;
        if has_records {
            let end = whole.next_multiple_of(BLOCK_BYTES);
            if !growing && position + end as u64 > FILE_BYTES {
                position = 0;
            }
            file.write_blocks_at(&buffer[..end], position)?;
            file.sync_data()?;
            position += end as u64;
        }
        stream.write_all(&answers)?;
        buffer.copy_within(whole..filled, 0);
        filled -= whole;
    }
}

/// How many bytes of `received` are whole requests, what they are answered, and whether one of them has records.
fn answer(received: &[u8]) -> Result<(usize, BytesMut, bool), Error> {
    let (mut whole, mut answers, mut has_records) = (0, BytesMut::new(), false);
    while let Some(length) = received[whole..].first_chunk::<LENGTH_BYTES>() {
        let length = usize::try_from(u32::from_be_bytes(*length)).unwrap_or(usize::MAX);
        if length > BUFFER_BYTES - LENGTH_BYTES {
            return Err(Error::Malformed("request is too large"));
        }
        let Some(request) = received[whole + LENGTH_BYTES..].get(..length) else { break };
        // Api key, version, correlation id.
        let Some([key @ .., _, _, a, b, c, d]) = request.first_chunk::<8>() else {
            return Err(Error::Malformed("request is too short"));
        };
        let mut answer = BytesMut::new();
        answer.put_slice(&[*a, *b, *c, *d]);
        answer.put_slice(&PARTITION);
        answer.put_i16(0);
        // An offset and a timestamp; or a timestamp and an offset. The client looks at neither.
        answer.put_i64(0);
        answer.put_i64(0);
        if *key == (ApiKey::Produce as i16).to_be_bytes() {
            answer.put_i32(0);
            has_records = true;
        }
        answers.put_u32(u32::try_from(answer.len()).unwrap_or(0));
        answers.put(answer);
        whole += LENGTH_BYTES + length;
    }
    Ok((whole, answers, has_records))
}
