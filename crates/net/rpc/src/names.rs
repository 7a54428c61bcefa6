//! Looks up the names of other nodes, so that a slow or failing name server stops nothing that has worked before.
//!
//! - A look-up outlives the attempt to connect that began it, and all attempts share it.
//! - If it is late or fails, the name's last addresses serve.
//! - If it is late, it is asked again. Docker passes the name of a stopped container on to a resolver that may never answer, but answers
//!   at once when the container has returned.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, ToSocketAddrs as _};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

const LATE: Duration = Duration::from_millis(400);

/// For one name. Each takes a thread until the C library gives up.
const OPEN_QUESTIONS_MAX: usize = 16;

/// Containers get new names without end. Beyond this, all are forgotten.
const NAMES_MAX: usize = 1024;

static NAMES: LazyLock<Mutex<HashMap<String, Name>>> = LazyLock::new(Mutex::default);

type Name = watch::Sender<Known>;

#[derive(Debug, Default)]
struct Known {
    /// Of the last look-up that succeeded.
    addresses: Vec<IpAddr>,
    /// Why the last one failed.
    failure: Option<Arc<io::Error>>,
    open_count: usize,
    asked_at: Option<Instant>,
}

/// A name's addresses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Found {
    pub addresses: Vec<IpAddr>,
    /// They are from an earlier look-up, and another machine may have them by now.
    pub is_stale: bool,
}

/// Whether earlier addresses may stand in for an answer that is late or an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stale {
    Serves,
    /// For a caller that could not tell another machine at such an address from the one that it wants.
    Refused,
}

pub async fn look_up(host: &str, stale: Stale) -> io::Result<Found> {
    if let Ok(address) = host.trim_matches(['[', ']']).parse() {
        return Ok(Found { addresses: vec![address], is_stale: false });
    }
    let name = {
        let mut names = NAMES.lock();
        if names.len() >= NAMES_MAX && !names.contains_key(host) {
            names.clear();
        }
        names.entry(host.to_owned()).or_default().clone()
    };
    let host = host.to_owned();
    let ask = move || Ok((host.as_str(), 0).to_socket_addrs()?.map(|it| it.ip()).collect());
    answer(&name, stale, ask).await
}

async fn answer(
    name: &Name,
    stale: Stale,
    ask: impl Fn() -> io::Result<Vec<IpAddr>> + Clone + Send + 'static,
) -> io::Result<Found> {
    let mut answers = name.subscribe();
    loop {
        begin(name, ask.clone());
        let is_answered = timeout(LATE, answers.changed()).await.is_ok();
        let Known { addresses, failure, .. } = &*answers.borrow();
        let failure = failure.as_ref().filter(|_| is_answered);
        let is_stale = !is_answered || failure.is_some();
        if !is_stale || (stale == Stale::Serves && !addresses.is_empty()) {
            return Ok(Found { addresses: addresses.clone(), is_stale });
        }
        if let Some(failure) = failure {
            return Err(io::Error::new(failure.kind(), Arc::clone(failure)));
        }
    }
}

/// Asks, unless a recent question is open.
fn begin(name: &Name, ask: impl FnOnce() -> io::Result<Vec<IpAddr>> + Send + 'static) {
    let mut is_due = false;
    name.send_if_modified(|known| {
        let is_recent =
            known.open_count > 0 && known.asked_at.is_some_and(|at| at.elapsed() < LATE);
        is_due = !is_recent && known.open_count < OPEN_QUESTIONS_MAX;
        if is_due {
            (known.open_count, known.asked_at) = (known.open_count + 1, Some(Instant::now()));
        }
        false
    });
    if !is_due {
        return;
    }
    let question = OpenQuestion(name.clone());
    tokio::task::spawn_blocking(move || {
        let (answer, name) = (ask(), question.0.clone());
        drop(question);
        name.send_modify(|known| {
            known.failure = answer.map(|found| known.addresses = found).err().map(Arc::new);
        });
    });
}

/// Counts as open until it is dropped, which a runtime that stops does without asking.
struct OpenQuestion(Name);

impl Drop for OpenQuestion {
    fn drop(&mut self) {
        self.0.send_if_modified(|known| {
            known.open_count -= 1;
            false
        });
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    fn found(last: u8, is_stale: bool) -> Found {
        Found { addresses: vec![IpAddr::from([10, 0, 0, last])], is_stale }
    }

    #[tokio::test]
    async fn a_look_up_outlives_its_caller_and_serves_while_later_ones_hang_or_fail() {
        let (name, (release, held)) = (Name::default(), mpsc::channel());
        let held = Arc::new(Mutex::new(held));
        let slow =
            move || Ok(found(held.lock().recv().map_err(io::Error::other)?, false).addresses);
        let failing = || Err(io::Error::other("no name server"));

        assert!(answer(&name, Stale::Serves, failing).await.is_err());
        assert!(timeout(LATE / 2, answer(&name, Stale::Serves, slow.clone())).await.is_err());
        release.send(1).unwrap();
        name.subscribe().wait_for(|known| !known.addresses.is_empty()).await.unwrap();
        assert_eq!(answer(&name, Stale::Serves, failing).await.unwrap(), found(1, true));
        assert_eq!(answer(&name, Stale::Serves, slow).await.unwrap(), found(1, true));
        assert!(answer(&name, Stale::Refused, || Err(io::Error::other("gone"))).await.is_err());

        // That question is still open, and a new one overtakes it.
        while answer(&name, Stale::Serves, || Ok(found(2, false).addresses)).await.unwrap()
            != found(2, false)
        {}
        drop(release);
    }
}
