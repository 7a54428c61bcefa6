//! Bounds of decompression, bombs, and every codec both ways.

use std::io::Write;

use lz4_flex::frame::{BlockMode, BlockSize, FrameDecoder, FrameEncoder, FrameInfo};
use proptest::prelude::*;

use super::*;

const CODECS: [CompressionType; 4] =
    [CompressionType::Gzip, CompressionType::Snappy, CompressionType::Lz4, CompressionType::Zstd];

const SMALL: DecompressLimits = DecompressLimits {
    output_bytes_max: 1024 * 1024,
    ratio_max: usize::MAX,
    ratio_free_bytes: 0,
    zstd_window_log_max: 23,
};

fn compressed(codec: CompressionType, bytes: &[u8]) -> Vec<u8> {
    let mut target = BytesMut::new();
    compress(codec, Level::default(), bytes, &mut target).unwrap();
    target.to_vec()
}

#[test]
fn output_up_to_the_limit_passes_and_one_byte_more_does_not() {
    for codec in CODECS {
        let exact = compressed(codec, &vec![0; SMALL.output_bytes_max]);
        assert_eq!(decompress(codec, &exact, &SMALL).unwrap().len(), SMALL.output_bytes_max);
        let over = compressed(codec, &vec![0; SMALL.output_bytes_max + 1]);
        let refused = decompress(codec, &over, &SMALL);
        assert!(matches!(refused, Err(BatchError::Expansion { .. })), "{codec}: {refused:?}");
    }
}

#[test]
fn a_ratio_beyond_the_limit_is_refused_only_above_the_free_size() {
    let limits = DecompressLimits { ratio_max: 10, ratio_free_bytes: 100_000, ..SMALL };
    for codec in CODECS {
        let free = compressed(codec, &vec![0; 100_000]);
        assert!(decompress(codec, &free, &limits).is_ok(), "{codec}");
        let dense = compressed(codec, &vec![0; 1_000_000]);
        assert!(dense.len() * 10 < 1_000_000);
        assert!(
            matches!(decompress(codec, &dense, &limits), Err(BatchError::Expansion { .. })),
            "{codec}"
        );
    }
}

#[test]
fn a_bomb_makes_no_more_than_its_limit() {
    // 64 MiB of zeros from some tens of kilobytes: the buffer must end near one MiB.
    for codec in CODECS {
        let bomb = compressed(codec, &vec![0; 64 * 1024 * 1024]);
        let (mut decoder, mut output) = (Decoder::new(codec, &bomb, &SMALL).unwrap(), Vec::new());
        let mut result = Ok(true);
        while result == Ok(true) {
            result = decoder.append_chunk(&mut output);
        }
        assert!(matches!(result, Err(BatchError::Expansion { .. })), "{codec}");
        assert!(output.capacity() <= 2 * SMALL.output_bytes_max + CHUNK_BYTES, "{codec}");
    }
}

#[test]
fn a_snappy_block_that_declares_gigabytes_allocates_nothing() {
    let declares_2_gib = [0xff, 0xff, 0xff, 0xff, 0x07, 0, 0];
    let wide =
        DecompressLimits { output_bytes_max: usize::MAX, ratio_free_bytes: usize::MAX, ..SMALL };
    let refused = decompress(CompressionType::Snappy, &declares_2_gib, &wide);
    assert!(matches!(refused, Err(BatchError::Compressed { .. })), "{refused:?}");
}

#[test]
fn xerial_chunks_longer_than_the_stream_are_refused() {
    let good = compressed(CompressionType::Snappy, b"some records");
    for length in [-1_i32, i32::MAX, i32::MIN, 1000] {
        let mut framed = good.clone();
        framed[16..20].copy_from_slice(&length.to_be_bytes());
        assert!(decompress(CompressionType::Snappy, &framed, &SMALL).is_err(), "{length}");
    }
    assert!(decompress(CompressionType::Snappy, &good[..12], &SMALL).is_err());
    assert!(decompress(CompressionType::Snappy, &good[..18], &SMALL).is_err());
}

#[test]
fn many_empty_xerial_chunks_cost_nothing() {
    let mut framed = compressed(CompressionType::Snappy, b"");
    for _ in 0..200_000 {
        framed.extend([0, 0, 0, 1, 0]);
    }
    assert_eq!(decompress(CompressionType::Snappy, &framed, &SMALL), Ok(Vec::new()));
}

#[test]
fn raw_snappy_is_read_too() {
    let raw = snap::raw::Encoder::new().compress_vec(b"as librdkafka sends it").unwrap();
    assert_eq!(
        decompress(CompressionType::Snappy, &raw, &SMALL),
        Ok(b"as librdkafka sends it".to_vec())
    );
}

#[test]
fn a_zstd_window_beyond_the_limit_is_refused() {
    let mut encoder = ::zstd::Encoder::new(Vec::new(), 3).unwrap();
    encoder.window_log(27).unwrap();
    encoder.write_all(&[7; 1000]).unwrap();
    let stream = encoder.finish().unwrap();
    let refused = decompress(CompressionType::Zstd, &stream, &SMALL);
    assert!(matches!(refused, Err(BatchError::Compressed { .. })), "{refused:?}");
}

#[test]
fn legacy_lz4_frames_are_refused() {
    let legacy = [0x02, 0x21, 0x4c, 0x18, 0, 0, 0, 0];
    assert!(decompress(CompressionType::Lz4, &legacy, &SMALL).is_err());
}

#[test]
fn gzip_members_and_zstd_frames_are_one_stream_with_one_limit() {
    for codec in [CompressionType::Gzip, CompressionType::Zstd] {
        let parts = ["rec", "", "ords", ""].map(|part| compressed(codec, part.as_bytes())).concat();
        assert_eq!(decompress(codec, &parts, &SMALL), Ok(b"records".to_vec()), "{codec}");
        assert!(decompress(codec, &parts[..parts.len() - 1], &SMALL).is_err(), "{codec}");
        let half = compressed(codec, &vec![0; SMALL.output_bytes_max / 2]);
        let refused = decompress(codec, &half.repeat(3), &SMALL);
        assert!(matches!(refused, Err(BatchError::Expansion { .. })), "{codec}");
    }
}

#[test]
fn an_lz4_frame_without_its_end_is_read_as_by_every_release() {
    let frame = compressed(CompressionType::Lz4, b"records");
    for missing in 1..=5 {
        let read = decompress(CompressionType::Lz4, &frame[..frame.len() - missing], &SMALL);
        assert_eq!(read.ok(), (missing < 5).then(|| b"records".to_vec()));
    }
}

#[test]
fn a_second_lz4_frame_is_refused() {
    let two = compressed(CompressionType::Lz4, b"records").repeat(2);
    assert!(decompress(CompressionType::Lz4, &two, &SMALL).is_err());
}

#[test]
fn bytes_behind_the_stream_are_refused() {
    for codec in [CompressionType::Gzip, CompressionType::Lz4, CompressionType::Zstd] {
        let one = compressed(codec, b"records");
        assert_eq!(decompress(codec, &one, &SMALL), Ok(b"records".to_vec()));
        let trailing = [&one[..], b"x"].concat();
        assert!(decompress(codec, &trailing, &SMALL).is_err(), "{codec}");
    }
}

#[test]
fn a_stream_of_another_codec_is_refused() {
    for declared in CODECS {
        for actual in CODECS.iter().filter(|actual| **actual != declared) {
            let stream = compressed(*actual, b"records of a batch");
            assert!(decompress(declared, &stream, &SMALL).is_err(), "{declared} for {actual}");
        }
    }
}

#[test]
fn a_threads_codecs_keep_nothing_of_a_broken_stream_or_another_level() {
    let records = b"one record, and one more record; ".repeat(5_000);
    for codec in CODECS {
        let first = compressed(codec, &records);
        assert!(decompress(codec, &first[..first.len() / 2], &SMALL).is_err(), "{codec}");
        compress(codec, Level(Some(1)), b"something else", &mut BytesMut::new()).unwrap();
        assert_eq!([compressed(codec, &records), compressed(codec, &records)], [&first[..]; 2]);
        assert!(decompress(codec, &first, &SMALL) == Ok(records.clone()), "{codec}");
    }
}

fn lz4_frame(frame: FrameInfo, pieces: &[Vec<u8>]) -> Vec<u8> {
    let mut encoder = FrameEncoder::with_frame_info(frame, Vec::new());
    for piece in pieces {
        encoder.write_all(piece).and_then(|()| encoder.flush()).unwrap();
    }
    encoder.finish().unwrap()
}

#[test]
fn the_block_size_that_an_lz4_frame_declares_takes_no_memory() {
    let records = Vec::from_iter((0..4_000_u32).flat_map(|it| (it * it).to_le_bytes()));
    let frame = lz4_frame(FrameInfo::new().block_size(BlockSize::Max4MB), &[records.repeat(2)]);
    let output = decompress(CompressionType::Lz4, &frame, &DecompressLimits::default()).unwrap();
    assert!(output == records.repeat(2) && output.capacity() < 256 << 10, "{}", output.capacity());
}

proptest! {
    /// Whatever the library's own reader accepts may be stored already.
    #[test]
    fn an_lz4_frame_is_read_as_the_library_reads_it(
        pieces in prop::collection::vec((prop::collection::vec(0..4_u8, 1..60), 1..3_000_usize), 0..6),
        [is_linked, is_large, has_size, checks_blocks, checks_content] in any::<[bool; 5]>(),
        damage in prop::option::of((any::<prop::sample::Index>(), 0..9_u8)),
    ) {
        let pieces: Vec<_> = pieces.iter().map(|(bytes, count)| bytes.repeat(*count)).collect();
        let frame = FrameInfo::new()
            .block_mode(if is_linked { BlockMode::Linked } else { BlockMode::Independent })
            .block_size(if is_large { BlockSize::Max4MB } else { BlockSize::Max64KB })
            .content_size(has_size.then(|| pieces.concat().len() as u64))
            .block_checksums(checks_blocks)
            .content_checksum(checks_content);
        let mut frame = lz4_frame(frame, &pieces);
        match damage.map(|(at, bit)| (at.index(frame.len()), bit)) {
            Some((at, 8)) => frame.truncate(at.max(1)),
            Some((at, bit)) => frame[at] ^= 1 << bit,
            None => {}
        }
        let (mut library, mut expected) = (FrameDecoder::new(&frame[..]), Vec::new());
        let ended = io::copy(&mut library, &mut expected).map_err(|error| error.kind());
        let is_used_up = library.get_ref().is_empty();
        match decompress(CompressionType::Lz4, &frame, &DecompressLimits::default()) {
            Ok(read) => {
                // The library insists on the frame's end, and on no empty block in its place.
                let is_end_damaged = ended == Err(io::ErrorKind::UnexpectedEof)
                    || frame.rchunks(4).take(2).any(|it| it == [0, 0, 0, 0x80]);
                prop_assert!(read == expected && ((ended.is_ok() && is_used_up) || is_end_damaged), "{ended:?}");
                prop_assert!(damage.is_some() || read == pieces.concat());
            }
            Err(error) => prop_assert!(damage.is_some() && (ended.is_err() || !is_used_up), "{error}"),
        }
    }
}
