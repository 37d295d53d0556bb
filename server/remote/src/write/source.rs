//! Reads a local segment piece by piece, checks it, and compresses it if the settings say so.

use std::fmt::Display;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use bytes::Bytes;
use config::tiering::{Compression, StoreConfig};
use engine::index_bytes;
use protocol::batch::{self, BATCH_OVERHEAD, BatchHeader};
use tiering::Segment;

use super::check::Check;
use crate::format::chunks::{self, Chunks};
use crate::memory::{BLOCK_BYTES, Memory};
use crate::worker::unblock;
use crate::{Error, ErrorKind, Indexes, Result};

pub(super) struct Source<'a> {
    segment: &'a Segment,
    file: Arc<File>,
    position: usize,
    check: Check,
    chunk_bytes: usize,
    /// With compression, the sizes of the chunks so far.
    sizes: Option<Vec<u32>>,
}

impl<'a> Source<'a> {
    pub async fn open(
        file: File,
        segment: &'a Segment,
        indexes: &Indexes,
        config: &StoreConfig,
    ) -> Result<Self> {
        let aborts = indexes.transactions.as_deref().unwrap_or_default();
        let checked = index_bytes::check(
            &indexes.offset,
            &indexes.time,
            aborts,
            segment.start,
            segment.size,
        );
        checked.map_err(|cause| unusable(segment, &cause))?;
        let mut source = Source {
            segment,
            file: Arc::new(file),
            position: 0,
            check: Check::new(segment, &indexes.offset),
            chunk_bytes: config.chunk_bytes as usize,
            sizes: None,
        };
        let compresses = match config.compression {
            // The plugin cannot read an empty list of chunks.
            _ if (segment.size as usize) < BATCH_OVERHEAD => false,
            Compression::Never => false,
            Compression::Always => true,
            Compression::UnlessCompressed => {
                let first = BatchHeader::parse(&source.read([0; BATCH_OVERHEAD]).await?);
                first.and_then(|it| it.attributes.compression()) == Ok(batch::Compression::None)
            }
        };
        source.sizes = compresses.then(Vec::new);
        Ok(source)
    }

    /// The next bytes of the object. `None` means that the whole segment is intact.
    pub async fn next(&mut self, memory: &Arc<Memory>) -> Result<Option<Bytes>> {
        let step = if self.sizes.is_some() {
            self.chunk_bytes
        } else {
            BLOCK_BYTES
        };
        let length = step.min(self.unread_bytes());
        if length == 0 {
            self.check
                .finish()
                .map_err(|cause| unusable(self.segment, &cause))?;
            return Ok(None);
        }
        let mut piece = Bytes::from_owner(self.read(memory.allocate(length)?).await?);
        self.position += length;
        self.check
            .feed(&piece)
            .map_err(|cause| unusable(self.segment, &cause))?;
        if let Some(sizes) = &mut self.sizes {
            piece = unblock(move || Ok(chunks::compress(&piece).into())).await?;
            sizes.push(piece.len() as u32);
        }
        Ok(Some(piece))
    }

    pub fn unread_bytes(&self) -> usize {
        self.segment.size as usize - self.position
    }

    pub fn into_chunks(self) -> Chunks {
        let plain = Chunks::plain(self.chunk_bytes, self.position);
        match self.sizes {
            Some(sizes) => plain
                .compressed(&sizes)
                .expect("each chunk that was read has a size"),
            None => plain,
        }
    }

    async fn read<B: AsMut<[u8]> + Send + 'static>(&self, mut buffer: B) -> Result<B> {
        let (file, position) = (self.file.clone(), self.position as u64);
        let read = move || {
            Ok(file
                .read_exact_at(buffer.as_mut(), position)
                .map(|()| buffer))
        };
        unblock(read)
            .await?
            .map_err(|error| unusable(self.segment, &error))
    }
}

fn unusable(segment: &Segment, cause: &dyn Display) -> Error {
    let partition = &segment.id.partition;
    ErrorKind::Local.because(format!(
        "the local segment {}-{}/{:020}.log cannot be copied: {cause}. Let another replica lead, or repair it",
        partition.topic, partition.index, segment.start.0
    ))
}
