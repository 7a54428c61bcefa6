//! The one program. It chooses the allocator; `thalweg-cli` does the rest.

/// glibc's allocator is several times slower on concurrent large buffers, which is what batches are.
#[cfg(all(feature = "jemalloc", target_os = "linux"))]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// jemalloc's options. Batches are large allocations that come and go at the rate of produce, so freed ones
/// must be reused: touching memory for the first time costs more than all the copies of a batch together.
///
/// - `cache_oblivious:false`: by default every large allocation lies at a random offset in one page more than it needs, so that a freed
///   one rarely fits the next.
/// - `narenas:1`: what one thread's connections freed is found by all others. Small allocations have their threads' caches.
/// - `lg_extent_max_active_fit:20`: freed batches merge into large pieces, and by default a batch is not cut from one over 64 times its size.
/// - `dirty_decay_ms:30000`: what nobody used for half a minute goes back to the system. The newest batches leave memory many at a time, and
///   at a moderate rate it takes longer than the usual ten seconds until all of it is used again.
/// - `background_thread:true`: also when nothing is allocated any more.
#[cfg(all(feature = "jemalloc", target_os = "linux"))]
#[expect(
    unsafe_code,
    reason = "jemalloc looks for this symbol; nothing else in the program has its name"
)]
#[unsafe(export_name = "_rjem_malloc_conf")]
pub static ALLOCATOR_OPTIONS: &[u8; 104] =
    b"cache_oblivious:false,narenas:1,lg_extent_max_active_fit:20,\
      dirty_decay_ms:30000,background_thread:true\0";

fn main() -> std::process::ExitCode {
    thalweg_cli::run()
}
