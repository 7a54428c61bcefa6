//! `thalweg sample`: a small shop that keeps a cluster busy, so that the console has something to show.
//!
//! Every attempt sets up what is missing, and then runs the shop until something fails. So a first start, a second copy, a restart of
//! the cluster and a topic that was deleted meanwhile all take the same path.

pub(crate) mod arguments;
mod orders;
mod ownership;
mod readers;
mod remove;
mod set_up;

use std::time::Duration;

use thalweg_node::signals::{StopSignal, StopSignals};
use thalweg_rpc::Error;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::arguments::values::Bootstrap;
use crate::client::{self, Failure, Server};
use arguments::Sample;

const ORDERS: &str = "sample-orders";
const SUBJECT: &str = "sample-orders-value";
const GROUP: &str = "sample-billing";
const JOBS: &str = "sample-emails";
const QUEUE: &str = "sample-mailers";
/// The name of a dead-letter topic must begin with `dlq.`.
const LETTERS: &str = "dlq.sample-mailers";

const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// A cluster that is starting may not know its first user yet, so even a refusal that is not retriable is repeated for this long.
const REFUSED_TIME_MAX: Duration = Duration::from_secs(20);

/// For leaving the groups. It is well below the ten seconds after which Docker kills a container.
const LEAVE_TIME_MAX: Duration = Duration::from_secs(5);

/// Becomes true when the command is asked to end.
type Stopping = watch::Receiver<bool>;

pub(crate) async fn run(bootstrap: &Bootstrap, arguments: Sample) -> Result<(), Failure> {
    // Without a handler, the first process of a container ignores these signals.
    let mut signals = StopSignals::listen()?;
    let server = Server::at(bootstrap)?;
    if arguments.remove {
        return tokio::select! {
            outcome = Box::pin(remove::run(&server)) => outcome,
            signal = signals.recv() => Err(Failure::Incomplete(format!("stopped by {}", signal.name()))),
        };
    }
    let (stop, stopping) = watch::channel(false);
    let mut shop = Box::pin(keep_running(&server, &stopping));
    let signal = tokio::select! {
        outcome = &mut shop => return outcome,
        signal = signals.recv() => signal,
    };
    stop.send_replace(true);
    // If the cluster does not answer, it removes the members when their sessions expire.
    timeout(LEAVE_TIME_MAX, shop).await.ok();
    if signal == StopSignal::Hangup { Err(Failure::Hangup) } else { Ok(()) }
}

async fn keep_running(server: &Server, stopping: &Stopping) -> Result<(), Failure> {
    let (mut member_id, mut told, mut refused_since) = (String::new(), String::new(), None);
    while !*stopping.borrow() {
        let began = Instant::now();
        let Err(failure) = attempt(server, &mut member_id, stopping).await else { continue };
        if began.elapsed() > REFUSED_TIME_MAX {
            (told, refused_since) = (String::new(), None);
        }
        match &failure {
            Failure::Usage(_) | Failure::Found(_) | Failure::Io(_) => return Err(failure),
            Failure::Refused { error: Error { retriable: false, .. }, .. } => {
                if refused_since.get_or_insert_with(Instant::now).elapsed() > REFUSED_TIME_MAX {
                    return Err(failure);
                }
            }
            _ => refused_since = None,
        }
        if told != failure.to_string() {
            told = failure.to_string();
            let _ = client::report(&Failure::Incomplete(format!("{told}; trying again")));
        }
        sleep(RETRY_PAUSE).await;
    }
    Ok(())
}

async fn attempt(
    server: &Server,
    member_id: &mut String,
    stopping: &Stopping,
) -> Result<(), Failure> {
    let version = Box::pin(set_up::run(server)).await?;
    tokio::try_join!(
        Box::pin(orders::write(server, version, stopping)),
        Box::pin(readers::bill(server, member_id, stopping)),
        Box::pin(readers::mail(server, stopping)),
    )?;
    Ok(())
}

async fn stopped(mut stopping: Stopping) {
    // An error means that the command has ended.
    stopping.wait_for(|is_stopping| *is_stopping).await.ok();
}
