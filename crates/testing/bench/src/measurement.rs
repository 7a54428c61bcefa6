//! What a run moved, how long it took and what it cost the server.

use std::fmt;
use std::time::{Duration, Instant};

use crate::usage::{resident_bytes, serving_seconds};

/// What one or several connections moved.
#[derive(Debug, Clone, Default)]
pub(crate) struct Tally {
    pub(crate) records: u64,
    /// Bytes of batches, as they are on the wire and in the log.
    pub(crate) bytes: u64,
    /// For each batch sent: microseconds from before the send to after its answer.
    pub(crate) answered_us: Vec<u32>,
}

/// Runs from the creation to [`end`](Meter::end).
pub(crate) struct Meter {
    server_pid: Option<u32>,
    server_cpu_seconds: Option<f64>,
    started: Instant,
}

#[derive(Debug, Clone)]
pub(crate) struct Measurement {
    /// With the times sorted.
    pub(crate) tally: Tally,
    pub(crate) elapsed: Duration,
    /// Without a JIT compiler's.
    pub(crate) server_cpu_seconds: Option<f64>,
    /// Memory of the server that is resident at the end.
    pub(crate) server_resident_bytes: Option<u64>,
}

impl Tally {
    pub(crate) fn add(&mut self, other: Self) {
        self.records += other.records;
        self.bytes += other.bytes;
        self.answered_us.extend(other.answered_us);
    }
}

impl Meter {
    pub(crate) fn start(server_pid: Option<u32>) -> Self {
        let server_cpu_seconds = server_pid.and_then(serving_seconds);
        Self { server_pid, server_cpu_seconds, started: Instant::now() }
    }

    pub(crate) fn end(self, mut tally: Tally) -> Measurement {
        let elapsed = self.started.elapsed();
        let now = self.server_pid.and_then(serving_seconds);
        let server_cpu_seconds =
            now.zip(self.server_cpu_seconds).map(|(after, before)| after - before);
        let server_resident_bytes = self.server_pid.and_then(resident_bytes);
        tally.answered_us.sort_unstable();
        Measurement { tally, elapsed, server_cpu_seconds, server_resident_bytes }
    }
}

impl Measurement {
    /// 10^6 bytes of batches a second.
    pub(crate) fn megabytes_per_second(&self) -> f64 {
        self.tally.bytes as f64 / 1e6 / self.elapsed.as_secs_f64().max(1e-6)
    }

    /// Processor time of the server for each 10^9 bytes of batches.
    pub(crate) fn cpu_seconds_per_gigabyte(&self) -> Option<f64> {
        let gigabytes = (self.tally.bytes as f64 / 1e9).max(1e-9);
        self.server_cpu_seconds.map(|seconds| seconds / gigabytes)
    }

    /// Milliseconds that this share of all answers took at most.
    pub(crate) fn answered_ms(&self, share: f64) -> Option<f64> {
        percentile(&self.tally.answered_us, share).map(|time_us| f64::from(time_us) / 1e3)
    }
}

impl fmt::Display for Measurement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} records, {:.1} MB in {:.2} s = {:.1} MB/s",
            self.tally.records,
            self.tally.bytes as f64 / 1e6,
            self.elapsed.as_secs_f64(),
            self.megabytes_per_second()
        )?;
        if let Some((half, most)) = self.answered_ms(0.5).zip(self.answered_ms(0.99)) {
            write!(f, "; answered in {half:.2} ms (p99 {most:.2})")?;
        }
        if let Some((cpu, per_gigabyte)) =
            self.server_cpu_seconds.zip(self.cpu_seconds_per_gigabyte())
        {
            write!(f, "; server {cpu:.2} CPU s = {per_gigabyte:.2} CPU s/GB")?;
        }
        if let Some(bytes) = self.server_resident_bytes {
            write!(f, ", {:.0} MiB resident", bytes as f64 / f64::from(1 << 20))?;
        }
        Ok(())
    }
}

/// The smallest value that this share of all does not exceed.
fn percentile<T: Copy>(sorted: &[T], share: f64) -> Option<T> {
    let rank = (sorted.len() as f64 * share).ceil() as usize;
    sorted.get(rank.saturating_sub(1)).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_measurement_prints_rate_and_cost() {
        let tally =
            Tally { records: 10, bytes: 2_000_000_000, answered_us: vec![1000, 2000, 9000] };
        let measurement = Measurement {
            tally,
            elapsed: Duration::from_secs(4),
            server_cpu_seconds: Some(1.0),
            server_resident_bytes: Some(30 << 20),
        };
        let expected = "10 records, 2000.0 MB in 4.00 s = 500.0 MB/s; answered in 2.00 ms (p99 9.00); \
                        server 1.00 CPU s = 0.50 CPU s/GB, 30 MiB resident";
        assert_eq!(measurement.to_string(), expected);
    }
}
