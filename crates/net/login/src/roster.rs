//! The open connections of a process: who is behind each, and how many bytes it moves.
//!
//! A connection only adds to counters of its own. Rates are worked out when somebody asks, so they cost nothing otherwise.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_types::Caller;
use tokio::time::{Instant, sleep};

/// The client chooses its names, and they are kept as long as its connection.
const NAME_CHARACTERS_MAX: usize = 128;

/// The time that a rate covers.
const WINDOW_MIN: Duration = Duration::from_secs(1);
const WINDOW_MAX: Duration = Duration::from_secs(10);

/// Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct Roster(Arc<Mutex<Open>>);

#[derive(Debug, Default)]
struct Open {
    entered: u64,
    connections: HashMap<u64, Listed>,
    sampled_at: Option<Instant>,
}

#[derive(Debug)]
struct Listed {
    shared: Arc<Shared>,
    protocol: &'static str,
    address: Option<SocketAddr>,
    opened_at: Instant,
    /// At the last sample; zero for a connection that is younger.
    sampled_bytes: [u64; 2],
}

#[derive(Debug)]
struct Shared {
    bytes: [AtomicU64; 2],
    names: Mutex<Names>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Names {
    pub principal: Arc<str>,
    pub client_id: String,
    pub software: String,
}

/// Keeps a connection in the roster for as long as it lives.
#[derive(Debug)]
pub struct RosterEntry {
    roster: Roster,
    number: u64,
    shared: Arc<Shared>,
}

/// One connection at one moment. The pairs are from the client, and to it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Connected {
    pub protocol: &'static str,
    pub address: Option<SocketAddr>,
    pub names: Names,
    pub age: Duration,
    pub bytes: [u64; 2],
    pub bytes_per_second: [u64; 2],
}

impl Roster {
    pub fn enter(&self, protocol: &'static str, caller: &Caller) -> RosterEntry {
        let principal = Arc::clone(&caller.identity.principal);
        let names = Names { principal, client_id: String::new(), software: String::new() };
        let shared = Arc::new(Shared { bytes: Default::default(), names: Mutex::new(names) });
        let listed = Listed {
            shared: Arc::clone(&shared),
            protocol,
            address: caller.peer,
            opened_at: Instant::now(),
            sampled_bytes: [0; 2],
        };
        let mut open = self.0.lock();
        open.entered += 1;
        let number = open.entered;
        open.connections.insert(number, listed);
        RosterEntry { roster: self.clone(), number, shared }
    }

    /// Waits up to a second, unless an earlier call has begun the time that the rates cover.
    pub async fn list(&self) -> Vec<Connected> {
        let since = self.0.lock().sampled_at.map(|at| at.elapsed());
        let since = since.filter(|since| *since <= WINDOW_MAX).unwrap_or_else(|| {
            self.sample();
            Duration::ZERO
        });
        sleep(WINDOW_MIN.saturating_sub(since)).await;
        self.sample()
    }

    fn sample(&self) -> Vec<Connected> {
        let (mut open, now) = (self.0.lock(), Instant::now());
        let window = open.sampled_at.replace(now).map_or(WINDOW_MIN, |before| now - before);
        let sample = |listed: &mut Listed| {
            let bytes = listed.shared.bytes.each_ref().map(|count| count.load(Ordering::Relaxed));
            let before = std::mem::replace(&mut listed.sampled_bytes, bytes);
            let age = now - listed.opened_at;
            let seconds = window.min(age).max(WINDOW_MIN).as_secs_f64();
            Connected {
                protocol: listed.protocol,
                address: listed.address,
                names: listed.shared.names.lock().clone(),
                age,
                bytes,
                bytes_per_second: [0, 1]
                    .map(|way| ((bytes[way] - before[way]) as f64 / seconds) as u64),
            }
        };
        open.connections.values_mut().map(sample).collect()
    }
}

impl RosterEntry {
    pub fn count_in(&self, bytes: usize) {
        self.shared.bytes[0].fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub fn count_out(&self, bytes: usize) {
        self.shared.bytes[1].fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// For each request. It allocates only when a name has changed.
    pub fn name(&self, caller: &Caller, client_id: &str) {
        let mut names = self.shared.names.lock();
        if !Arc::ptr_eq(&names.principal, &caller.identity.principal) {
            names.principal = Arc::clone(&caller.identity.principal);
        }
        rename(&mut names.client_id, client_id);
    }

    pub fn name_software(&self, software: &str) {
        rename(&mut self.shared.names.lock().software, software);
    }
}

fn rename(known: &mut String, name: &str) {
    if known != name {
        known.clear();
        known.extend(name.chars().take(NAME_CHARACTERS_MAX));
    }
}

impl Drop for RosterEntry {
    fn drop(&mut self) {
        self.roster.0.lock().connections.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_rate_covers_the_time_since_the_last_look_or_else_a_new_second() {
        let (roster, caller) = (Roster::default(), Caller::local());
        let entry = roster.enter("Kafka", &caller);
        entry.name(&caller, &"ä".repeat(1000));
        entry.count_in(5000);
        let first = roster.list().await.remove(0);
        assert_eq!(
            (first.bytes, first.bytes_per_second, first.age),
            ([5000, 0], [0, 0], WINDOW_MIN)
        );
        assert_eq!(first.names.client_id, "ä".repeat(128));

        entry.count_out(8000);
        sleep(Duration::from_secs(4)).await;
        assert_eq!(roster.list().await[0].bytes_per_second, [0, 2000]);

        entry.count_out(8000);
        sleep(Duration::from_secs(60)).await;
        assert_eq!(roster.list().await[0].bytes_per_second, [0, 0]);
        drop(entry);
        assert_eq!(roster.list().await, []);
    }
}
