//! Bytes that fill a record.

/// Bytes that no codec makes smaller, the same for the same seed.
pub fn incompressible(seed: u64, count: usize) -> Vec<u8> {
    // splitmix64: each output is a hash of a counter.
    let word = |i: u64| {
        let mut mixed = seed.wrapping_add(i).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    };
    (0..).flat_map(|i| word(i).to_le_bytes()).take(count).collect()
}
