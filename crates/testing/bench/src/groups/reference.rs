//! What the same load costs a server that only answers: it decodes nothing and decides nothing. Figures of different machines are compared by it, and
//! what is above it is the coordinator's own.

use std::io::{BufRead as _, BufReader, Read as _};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::calls::percent_of_a_core;
use crate::error::Error;

/// About those of a heartbeat and of its answer.
const REQUEST_BYTES: usize = 130;
const ANSWER_BYTES: usize = 60;

/// The share of a core, in percent, that so many connections take of a server which only answers, each with a request per `pause`.
pub(crate) async fn measure(connections: usize, pause: Duration, time: Duration) -> f64 {
    let (mut server, address) = start();
    let mut clients = JoinSet::new();
    for number in 0..connections {
        let first = Instant::now() + pause.mul_f64(number as f64 / connections as f64);
        clients.spawn(ask(address.clone(), first, pause));
    }
    sleep(2 * pause).await;
    let percent = percent_of_a_core(server.id(), time).await;
    clients.shutdown().await;
    server.kill().expect("it runs");
    server.wait().expect("it was killed");
    percent
}

fn start() -> (Child, String) {
    let program = std::env::current_exe().expect("this program");
    let mut command = Command::new(program);
    let command = command.arg("answer").stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut server = command.spawn().expect("starts once more");
    let mut address = String::new();
    let output = server.stdout.take().expect("piped");
    BufReader::new(output).read_line(&mut address).expect("an address");
    (server, address.trim().to_owned())
}

async fn ask(address: String, first: Instant, pause: Duration) {
    let mut socket = TcpStream::connect(address).await.expect("the server listens");
    socket.set_nodelay(true).expect("a socket");
    let mut next = first;
    loop {
        sleep_until(next).await;
        socket.write_all(&[1; REQUEST_BYTES]).await.expect("sent");
        socket.read_exact(&mut [0; ANSWER_BYTES]).await.expect("answered");
        next = (next + pause).max(Instant::now());
    }
}

/// Answers on an address that it prints first, until its input ends.
pub(crate) fn answer() -> Result<(), Error> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    std::thread::spawn(|| {
        let _ = std::io::stdin().read(&mut [0]);
        std::process::exit(0);
    });
    runtime.block_on(async {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        println!("{}", listener.local_addr()?);
        loop {
            let (mut socket, _) = listener.accept().await?;
            socket.set_nodelay(true)?;
            tokio::spawn(async move {
                let mut request = [0; REQUEST_BYTES];
                while socket.read_exact(&mut request).await.is_ok() {
                    if socket.write_all(&[0; ANSWER_BYTES]).await.is_err() {
                        break;
                    }
                }
            });
        }
    })
}
