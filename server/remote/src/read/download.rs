//! Downloads manifests and ranges of objects on the worker, a limited number at once.

use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use tiering::Segment;

use super::Reader;
use super::admission::Buffers;
use crate::format::chunks::Chunks;
use crate::format::key;
use crate::memory::Buffer;
use crate::{Error, Manifest, Result, Suffix};

/// The buffers that a range of a segment needs.
pub(super) fn lengths(chunks: &Chunks, range: &Range<usize>) -> Buffers<usize> {
    let (stored, decompressed) = match chunks.compressed_range(range) {
        Some(stored) => ((stored.end - stored.start) as usize, range.len()),
        None => (range.len(), 0),
    };
    Buffers {
        stored,
        decompressed,
    }
}

impl Reader {
    pub async fn manifest(&self, key: &str) -> Result<Manifest> {
        let _turn = self.downloads.acquire().await;
        let read = Box::pin(self.backend.read_all(key, Manifest::BYTES_MAX));
        let bytes = self.backend.in_time(key, read).await?;
        self.downloaded_bytes.fetch_add(bytes.len() as u64, Relaxed);
        Manifest::parse(&bytes).map_err(|cause| self.backend.damaged(key, cause))
    }

    /// A segment's manifest, which must agree with its metadata.
    pub async fn manifest_of(&self, segment: &Segment) -> Result<Manifest> {
        let key = key::of(&self.prefix, segment, Suffix::Manifest)?;
        let manifest = self.manifest(&key).await?;
        let is_other = manifest
            .segment
            .as_ref()
            .is_some_and(|it| it.id.uuid != segment.id.uuid);
        if is_other || manifest.chunks.segment_bytes != segment.size as usize {
            return Err(self
                .backend
                .damaged(&key, "it states another id or size than the segment's"));
        }
        Ok(manifest)
    }

    /// A range of a segment's `.indexes`.
    pub async fn index_range(&self, segment: &Segment, range: Range<usize>) -> Result<Bytes> {
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        let key = key::of(&self.prefix, segment, Suffix::Indexes)?;
        let lengths = Buffers {
            stored: range.len(),
            decompressed: 0,
        };
        let buffers = self.index_admission.wait(lengths, &|| false).await?;
        self.download(&key, range.start as u64, buffers.stored)
            .await
    }

    /// A range of a segment, which is not empty. It waits for its buffers unless they are `admitted`.
    pub async fn log_range(
        &self,
        key: &str,
        chunks: &Chunks,
        range: Range<usize>,
        admitted: Option<Buffers>,
    ) -> Result<Bytes> {
        let Buffers {
            stored,
            mut decompressed,
        } = match admitted {
            Some(buffers) => buffers,
            None => {
                let lengths = lengths(chunks, &range);
                self.wait_for_quota(lengths.stored).await?;
                self.wait_for_memory(lengths).await?
            }
        };
        let Some(compressed) = chunks.compressed_range(&range) else {
            return self.download(key, range.start as u64, stored).await;
        };
        let stored = self.download(key, compressed.start, stored).await?;
        match chunks.decompress(&stored, range.start, decompressed.as_mut()) {
            Ok(()) => Ok(Bytes::from_owner(decompressed)),
            Err(error) => Err(self.backend.damaged(
                key,
                format!("zstd after byte {}: {error}", compressed.start),
            )),
        }
    }

    pub(super) fn damaged_indexes(
        &self,
        segment: &Segment,
        cause: engine::index_bytes::Damaged,
    ) -> Error {
        match key::of(&self.prefix, segment, Suffix::Indexes) {
            Ok(key) => self.backend.damaged(&key, cause),
            Err(error) => error,
        }
    }

    async fn download(&self, key: &str, start: u64, buffer: Buffer) -> Result<Bytes> {
        let _turn = self.downloads.acquire().await;
        let read = Box::pin(self.backend.read(key, start, buffer));
        let bytes = Bytes::from_owner(self.backend.in_time(key, read).await?);
        self.downloaded_bytes.fetch_add(bytes.len() as u64, Relaxed);
        Ok(bytes)
    }
}
