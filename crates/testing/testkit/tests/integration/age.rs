//! What a cluster must not pile up: memory, descriptors and writes, over a year's work and with many partitions.

#![expect(clippy::unwrap_used, reason = "the helpers of tests fail as tests do")]

mod clients;
mod partitions;
mod rounds;
mod year;

/// A number in a file of `/proc/PID`, without its unit.
fn figure(process: u32, file: &str, label: &str) -> u64 {
    let text = std::fs::read_to_string(format!("/proc/{process}/{file}")).unwrap();
    let line = text.lines().find_map(|line| line.strip_prefix(label)).unwrap();
    line.trim().trim_end_matches(" kB").parse().unwrap()
}

/// The bytes that a process has given to write calls, which includes some for sockets.
/// `write_bytes` would count a whole folio of the page cache for each small write.
fn written_bytes(process: u32) -> u64 {
    figure(process, "io", "wchar:")
}
