//! Maps positions in a segment to positions in its object. In a compressed object each chunk is a zstd frame.

use std::io::{self, Read};
use std::ops::Range;

use protocol::base64;

/// Those of the largest segment in the smallest chunks that the settings allow.
const CHUNKS_MAX: usize = 2 << 20;
/// zstd decodes a frame in blocks of up to this size.
const ZSTD_BLOCK_BYTES: usize = 128 << 10;

/// The chunks of a segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Chunks {
    /// Of each chunk but the last, before compression. Not 0.
    pub chunk_bytes: usize,
    pub segment_bytes: usize,
    /// With compression: the position of each chunk in the object, and the object's size.
    borders: Option<Vec<u64>>,
}

impl Chunks {
    pub fn plain(chunk_bytes: usize, segment_bytes: usize) -> Chunks {
        Chunks {
            chunk_bytes,
            segment_bytes,
            borders: None,
        }
    }

    /// These chunks, compressed to `sizes`. `None` if their number is wrong, or a size is impossible.
    pub fn compressed(self, sizes: &[u32]) -> Option<Chunks> {
        let size_max = self.chunk_bytes.min(self.segment_bytes) * 2 + 1024;
        let is_valid = sizes.len() == self.segment_bytes.div_ceil(self.chunk_bytes)
            && sizes
                .iter()
                .all(|size| (1..size_max).contains(&(*size as usize)));
        let mut borders = vec![0];
        for size in sizes {
            borders.push(borders[borders.len() - 1] + u64::from(*size));
        }
        is_valid.then_some(Chunks {
            borders: Some(borders),
            ..self
        })
    }

    pub fn is_compressed(&self) -> bool {
        self.borders.is_some()
    }

    /// The sizes of compressed chunks.
    pub fn sizes(&self) -> Option<Vec<u32>> {
        let pairs = self.borders.as_ref()?.windows(2);
        Some(pairs.map(|pair| (pair[1] - pair[0]) as u32).collect())
    }

    pub fn object_bytes(&self) -> u64 {
        let last = self.borders.as_ref().and_then(|borders| borders.last());
        last.copied().unwrap_or(self.segment_bytes as u64)
    }

    pub fn heap_bytes(&self) -> usize {
        self.borders
            .as_ref()
            .map_or(0, |it| it.capacity() * size_of::<u64>())
    }

    /// What must be read of a compressed object for a range of the segment, which is not empty. Of the last
    /// chunk only the beginning is needed, since compression expands data by less than 1%.
    pub fn compressed_range(&self, range: &Range<usize>) -> Option<Range<u64>> {
        let borders = self.borders.as_ref()?;
        let last = (range.end - 1) / self.chunk_bytes;
        let of_last = range.end - last * self.chunk_bytes + ZSTD_BLOCK_BYTES;
        let end = borders[last] + (of_last + of_last / 64) as u64;
        Some(borders[range.start / self.chunk_bytes]..end.min(borders[last + 1]))
    }

    /// Fills `out` with the segment from `start` on. `stored` is the [`Self::compressed_range`] for that.
    pub fn decompress(&self, stored: &[u8], start: usize, out: &mut [u8]) -> io::Result<()> {
        let mut decoder = zstd::Decoder::with_buffer(stored)?;
        let skipped = (start % self.chunk_bytes) as u64;
        io::copy(&mut decoder.by_ref().take(skipped), &mut io::sink())?;
        decoder.read_exact(out)
    }
}

/// One frame that states its size, which the plugin requires.
pub(crate) fn compress(chunk: &[u8]) -> Vec<u8> {
    let level = zstd::DEFAULT_COMPRESSION_LEVEL;
    let mut frame = zstd::bulk::compress(chunk, level).expect("the buffer fits the worst case");
    frame.shrink_to_fit();
    frame
}

/// The manifest's `transformedChunks`: the count; the smallest size, a width and each size's excess, for all chunks
/// but the last; the last size. That is compressed, and written as Base64.
pub(super) fn encode_sizes(sizes: &[u32]) -> String {
    let mut bytes = (sizes.len() as u32).to_be_bytes().to_vec();
    if let Some((last, others)) = sizes.split_last() {
        if let (Some(base), Some(max)) = (others.iter().min(), others.iter().max()) {
            let unused = ((max - base).leading_zeros() as usize / 8).min(3);
            bytes.extend(base.to_be_bytes());
            bytes.push(4 - unused as u8);
            for size in others {
                bytes.extend(&(size - base).to_be_bytes()[unused..]);
            }
        }
        bytes.extend(last.to_be_bytes());
    }
    base64::encode(&compress(&bytes))
}

pub(super) fn decode_sizes(text: &str) -> Option<Vec<u32>> {
    let frame = base64::decode(text)?;
    let len = zstd::zstd_safe::get_frame_content_size(&frame).ok()??;
    let bytes = zstd::bulk::decompress(&frame, (len as usize).min(CHUNKS_MAX * 5)).ok()?;
    let mut rest = &bytes[..];
    let mut number = |width: usize| {
        let digits = rest.split_off(..width)?.iter();
        Some(digits.fold(0, |number, byte| number << 8 | u32::from(*byte)))
    };
    let count = number(4).filter(|it| *it as usize <= CHUNKS_MAX)?;
    let mut sizes = Vec::new();
    if count > 1 {
        let (base, width) = (number(4)?, number(1).filter(|it| (1..=4).contains(it))?);
        for _ in 1..count {
            sizes.push(base.checked_add(number(width as usize)?)?);
        }
    }
    if count > 0 {
        sizes.push(number(4)?);
    }
    Some(sizes)
}
