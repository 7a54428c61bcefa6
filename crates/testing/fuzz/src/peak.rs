//! Bounds on the memory that a target may hold.

use thalweg_allocations::{Counting, peak};

/// It serves every program that links this crate, so that a bound on memory is part of what a target asserts.
#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// What every bound grants besides a multiple of the input.
const BASE_BYTES: usize = 64 * 1024;

/// Does `work`, which may hold `bytes_max` bytes at most.
///
/// # Panics
/// When it held more.
pub fn within<T>(bytes_max: usize, work: impl FnOnce() -> T) -> T {
    let (result, held) = peak(work);
    assert!(held <= bytes_max, "{held} bytes were held at a time, {bytes_max} are allowed");
    result
}

/// Does `work`, which may hold `factor` times the input's length and 64 KiB.
///
/// # Panics
/// When it held more.
pub fn times<T>(factor: usize, input: &[u8], work: impl FnOnce() -> T) -> T {
    within(factor * input.len() + BASE_BYTES, work)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_peak_counts_what_is_held_and_forgets_what_was_given_back() {
        let ((), held) = peak(|| {
            for _ in 0..10 {
                drop(std::hint::black_box(vec![1_u8; 10_000]));
            }
        });
        assert!((10_000..20_000).contains(&held), "{held}");
        let (kept, held) = peak(|| std::hint::black_box(vec![1_u8; 50_000]));
        assert!(held >= kept.len(), "{held}");
    }

    #[test]
    #[should_panic(expected = "are allowed")]
    fn more_than_allowed_is_an_error() {
        within(1_000, || drop(std::hint::black_box(vec![1_u8; 2_000])));
    }

    #[test]
    fn an_inner_measurement_does_not_hide_the_outer_peak() {
        let ((), outer) = peak(|| {
            drop(std::hint::black_box(vec![1_u8; 30_000]));
            let ((), inner) = peak(|| drop(std::hint::black_box(vec![1_u8; 100])));
            assert!(inner < 1_000, "{inner}");
        });
        assert!(outer >= 30_000, "{outer}");
    }
}
