//! Compression of a batch's records, in Kafka's framing (`GzipCompression`, `SnappyCompression`,
//! `Lz4Compression`, `ZstdCompression`): gzip stream, snappy in xerial blocks, lz4 frame with
//! independent blocks, zstd frame. The levels are fixed: gzip 6, lz4 fast, zstd 3.

use std::cell::RefCell;
use std::io::{self, Write};

use bytes::Bytes;
pub use kafka_protocol::records::Compression;

use super::batch::BatchError;

/// Bits of a batch's attributes that hold the compression type.
const MASK: i16 = 0x07;

/// Every type, in the order of its code.
pub const ALL: [Compression; 5] = [
    Compression::None,
    Compression::Gzip,
    Compression::Snappy,
    Compression::Lz4,
    Compression::Zstd,
];

/// The type in a batch's attributes; an unknown code is `Invalid`.
pub fn of_attributes(attributes: i16) -> Result<Compression, BatchError> {
    let code = usize::try_from(attributes & MASK).expect("three bits are not negative");
    ALL.get(code).copied().ok_or(BatchError::Invalid("unknown compression type"))
}

/// The attributes with another compression type.
pub fn in_attributes(attributes: i16, compression: Compression) -> i16 {
    attributes & !MASK | compression as i16
}

/// Compresses the records of a batch.
pub fn compress(compression: Compression, records: &[u8]) -> Bytes {
    let mut packed = Vec::new();
    match compression {
        Compression::None => return Bytes::copy_from_slice(records),
        Compression::Gzip => pack_gzip(records, &mut packed),
        Compression::Snappy => pack_snappy(records, &mut packed),
        Compression::Lz4 => pack_lz4(records, &mut packed),
        Compression::Zstd => zstd::stream::copy_encode(records, &mut packed, ZSTD_LEVEL),
    }
    .expect("compressing into memory cannot fail");
    packed.into()
}

const GZIP_LEVEL: u32 = 6;
/// The fast compressor, which Kafka's default level selects (`Lz4BlockOutputStream`).
const LZ4_LEVEL: u32 = 0;
/// `.cargo/config.toml` leaves the strategies of higher levels out of the build.
const ZSTD_LEVEL: i32 = 3;

fn pack_gzip(records: &[u8], to: &mut Vec<u8>) -> io::Result<()> {
    let mut encoder = flate2::write::GzEncoder::new(to, flate2::Compression::new(GZIP_LEVEL));
    encoder.write_all(records)?;
    encoder.finish().map(|_| ())
}

fn pack_lz4(records: &[u8], to: &mut Vec<u8>) -> io::Result<()> {
    let mut encoder = lz4::EncoderBuilder::new()
        .level(LZ4_LEVEL)
        .block_mode(lz4::BlockMode::Independent)
        .build(to)?;
    encoder.write_all(records)?;
    encoder.finish().1
}

/// The header of `SnappyOutputStream`: its magic, version 1, and minimum compatible version 1.
const SNAPPY_HEADER: &[u8] = b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01";
const SNAPPY_BLOCK_BYTES: usize = 32 << 10;

fn pack_snappy(records: &[u8], to: &mut Vec<u8>) -> io::Result<()> {
    to.extend(SNAPPY_HEADER);
    for block in records.chunks(SNAPPY_BLOCK_BYTES) {
        let block = snap::raw::Encoder::new().compress_vec(block)?;
        to.extend((block.len() as u32).to_be_bytes());
        to.extend(block);
    }
    Ok(())
}

/// Decompresses the records of a batch. Uncompressed records are returned without a copy.
///
/// The leader, every consumer and the cleaner all open the same batch. For small batches, setting
/// up a codec costs more than decompressing, so recent results are cached.
pub(crate) fn decompress(compression: Compression, records: Bytes) -> Result<Bytes, BatchError> {
    if compression == Compression::None || records.len() > CACHED_BYTES_MAX {
        return decompress_uncached(compression, records);
    }

    let slot = slot_of(&records);
    let known = CACHE.with_borrow(|cache| {
        let entry = cache.get(slot)?.as_ref()?;
        let is_same = entry.compression == compression && entry.compressed == records;
        if is_same { Some(entry.plain.clone()) } else { None }
    });
    if let Some(plain) = known {
        return Ok(plain);
    }

    let plain = decompress_uncached(compression, records.clone())?;
    if plain.len() <= CACHED_BYTES_MAX {
        // The input is copied, because it may be a small slice that would pin a large frame.
        let compressed = Bytes::copy_from_slice(&records);
        CACHE.with_borrow_mut(|cache| {
            cache.resize_with(CACHE_SLOTS, || None);
            cache[slot] = Some(CacheEntry { compression, compressed, plain: plain.clone() });
        });
    }
    Ok(plain)
}

/// The number of cached batches, and the largest size of each, compressed or not.
const CACHE_SLOTS: usize = 512;
const CACHED_BYTES_MAX: usize = 16 << 10;

struct CacheEntry {
    compression: Compression,
    compressed: Bytes,
    plain: Bytes,
}

thread_local! {
    /// A new batch replaces the one in its slot.
    static CACHE: RefCell<Vec<Option<CacheEntry>>> = const { RefCell::new(Vec::new()) };
}

fn slot_of(compressed: &[u8]) -> usize {
    crc_fast::crc32_iscsi(compressed) as usize % CACHE_SLOTS
}

fn decompress_uncached(compression: Compression, records: Bytes) -> Result<Bytes, BatchError> {
    let mut unpacked = Unpacked::default();
    let result = match compression {
        Compression::None => return Ok(records),
        Compression::Gzip => unpack_gzip(&records, &mut unpacked),
        Compression::Snappy => unpack_snappy(&records, &mut unpacked),
        Compression::Lz4 => unpack_lz4(&records, &mut unpacked),
        Compression::Zstd => zstd::stream::copy_decode(&records[..], &mut unpacked),
    };
    match result {
        Ok(()) => Ok(unpacked.bytes.into()),
        Err(_) if unpacked.is_full => Err(BatchError::Unpacked),
        Err(_) => Err(BatchError::Decompression),
    }
}

/// The limit on a batch's decompressed size. Without one, 100 KB could expand to gigabytes.
const UNPACKED_BYTES_MAX: usize = 64 << 20;

/// Collects a codec's output, up to the limit.
#[derive(Default)]
struct Unpacked {
    bytes: Vec<u8>,
    is_full: bool,
}

impl Unpacked {
    /// Extends the output by `bytes` and returns the new part.
    fn grow(&mut self, bytes: usize) -> io::Result<&mut [u8]> {
        let at = self.bytes.len();
        self.is_full = bytes > UNPACKED_BYTES_MAX - at;
        if self.is_full {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        self.bytes.resize(at + bytes, 0);
        Ok(&mut self.bytes[at..])
    }
}

impl Write for Unpacked {
    fn write(&mut self, piece: &[u8]) -> io::Result<usize> {
        self.grow(piece.len())?.copy_from_slice(piece);
        Ok(piece.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn unpack_gzip(records: &[u8], to: &mut Unpacked) -> io::Result<()> {
    let mut decoder = flate2::write::GzDecoder::new(to);
    decoder.write_all(records)?;
    decoder.finish().map(|_| ())
}

fn unpack_lz4(records: &[u8], to: &mut Unpacked) -> io::Result<()> {
    io::copy(&mut lz4::Decoder::new(records)?, to).map(|_| ())
}

/// Accepts either a header and length-prefixed blocks (`SnappyOutputStream`), or one raw block.
fn unpack_snappy(records: &[u8], to: &mut Unpacked) -> io::Result<()> {
    let Some(mut blocks) = records.strip_prefix(SNAPPY_HEADER) else {
        return unpack_snappy_block(records, to);
    };

    while !blocks.is_empty() {
        let (length, rest) = blocks.split_first_chunk().ok_or(io::ErrorKind::UnexpectedEof)?;
        let length = u32::from_be_bytes(*length) as usize;
        let (block, later) = rest.split_at_checked(length).ok_or(io::ErrorKind::UnexpectedEof)?;
        unpack_snappy_block(block, to)?;
        blocks = later;
    }
    Ok(())
}

fn unpack_snappy_block(block: &[u8], to: &mut Unpacked) -> io::Result<()> {
    let room = to.grow(snap::raw::decompress_len(block)?)?;
    snap::raw::Decoder::new().decompress(block, room)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Text that repeats itself now and then, as records do.
    fn content() -> impl Strategy<Value = Vec<u8>> {
        let word = prop_oneof![
            Just(b"a key and a value, ".to_vec()),
            proptest::collection::vec(any::<u8>(), 0..40)
        ];
        proptest::collection::vec(word, 0..400).prop_map(|words| words.concat())
    }

    proptest! {
        #[test]
        fn what_was_compressed_comes_back(content in content(), code in 0..5usize) {
            let compressed = compress(ALL[code], &content);
            prop_assert_eq!(
                &compress(ALL[code], &content),
                &compressed,
                "the same bytes every time"
            );
            prop_assert_eq!(decompress(ALL[code], compressed).unwrap(), content);
        }

        #[test]
        fn damage_ends_in_an_error_or_in_other_bytes_never_in_a_panic(
            content in proptest::collection::vec(any::<u8>(), 0..300),
            code in 1..5usize,
            at in any::<usize>(),
            bit in 0..8u8,
        ) {
            let mut compressed = compress(ALL[code], &content).to_vec();
            let at = at % compressed.len();
            compressed[at] ^= 1 << bit;
            let _ = decompress(ALL[code], compressed.into());
        }
    }

    #[test]
    fn a_batch_that_unpacks_to_too_much_is_refused() {
        let most = vec![0; UNPACKED_BYTES_MAX];
        for compression in &ALL[1..] {
            assert_eq!(
                decompress(*compression, compress(*compression, &most)).map(|b| b.len()),
                Ok(most.len())
            );
            let more = compress(*compression, &[&most[..], b"more"].concat());
            assert_eq!(
                decompress(*compression, more),
                Err(BatchError::Unpacked),
                "{compression:?}"
            );
        }
        // It says that it unpacks to 4 GiB, in five bytes.
        let lie = Bytes::from_static(b"\xff\xff\xff\xff\x0f");
        assert_eq!(decompress(Compression::Snappy, lie), Err(BatchError::Unpacked));
    }

    #[test]
    fn framing_is_kafkas() {
        let of = |compression| compress(compression, &[7; 100_000]);
        assert_eq!(of(Compression::Gzip)[..3], [0x1f, 0x8b, 8]);
        assert_eq!(of(Compression::Zstd)[..4], [0x28, 0xb5, 0x2f, 0xfd]);
        // Xerial: magic, version 1, compatible with 1; then blocks of 32 KiB with their lengths.
        let snappy = of(Compression::Snappy);
        assert_eq!(snappy[..16], *b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01");
        let mut at = 16;
        let mut blocks = 0;
        while at < snappy.len() {
            at += 4 + u32::from_be_bytes(snappy[at..at + 4].try_into().unwrap()) as usize;
            blocks += 1;
        }
        assert_eq!((at, blocks), (snappy.len(), 4));
        // Lz4BlockInputStream: magic, version 1 with independent blocks and a right header
        // checksum, which only a reader can tell; blocks of 64 KiB.
        let lz4 = of(Compression::Lz4);
        assert_eq!(lz4[..4], [0x04, 0x22, 0x4d, 0x18]);
        assert_eq!(lz4[4] & 0b1110_0000, 0b0110_0000);
        assert_eq!(lz4[5], 0x40);
    }

    #[test]
    fn nothing_compressed_is_nothing_to_read() {
        for compression in &ALL[1..] {
            assert_eq!(
                decompress(*compression, compress(*compression, b"")).unwrap(),
                b"".as_slice()
            );
        }
    }

    #[test]
    fn an_unknown_type_is_refused_and_others_keep_the_rest_of_the_attributes() {
        assert_eq!(of_attributes(0x28 | 5), Err(BatchError::Invalid("unknown compression type")));
        assert_eq!(of_attributes(0x28 | 4), Ok(Compression::Zstd));
        assert_eq!(in_attributes(0x28 | 4, Compression::Gzip), 0x28 | 1);
    }
}
