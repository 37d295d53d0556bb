//! Writes an object in parts of equal size, or in one request if it is small. One part is sent while the next is read.

use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use object_store::{MultipartUpload, PutPayload};
use tokio::task::JoinSet;

use super::Writer;
use crate::Result;
use crate::worker::stopped;

pub(super) struct Parts<'a> {
    writer: &'a Writer,
    key: String,
    /// The next part.
    pieces: Vec<Bytes>,
    bytes: usize,
    upload: Option<Box<dyn MultipartUpload>>,
    /// Each returns its size.
    sending: JoinSet<object_store::Result<usize>>,
}

impl<'a> Parts<'a> {
    pub fn new(writer: &'a Writer, key: String) -> Self {
        Parts {
            writer,
            key,
            pieces: Vec::new(),
            bytes: 0,
            upload: None,
            sending: JoinSet::new(),
        }
    }

    pub async fn push(&mut self, mut piece: Bytes) -> Result<()> {
        while !piece.is_empty() {
            let taken = piece.split_to(piece.len().min(self.free_bytes()));
            self.bytes += taken.len();
            self.pieces.push(taken);
            if self.free_bytes() == 0 {
                self.send().await?;
                self.wait_until_sending(1).await?;
            }
        }
        Ok(())
    }

    /// Sends all that does not create the object yet.
    pub async fn flush(&mut self) -> Result<()> {
        if self.upload.is_some() && self.bytes > 0 {
            self.send().await?;
        }
        self.wait_until_sending(0).await
    }

    /// Creates the object if all was `sent`, and otherwise discards the parts.
    pub async fn end(mut self, mut sent: Result<()>) -> Result<()> {
        let Some(mut upload) = self.upload else {
            sent?;
            return self
                .writer
                .put(&self.key, PutPayload::from_iter(self.pieces))
                .await;
        };
        if sent.is_ok() {
            let completed = upload.complete().await;
            sent = completed
                .map(drop)
                .map_err(|error| self.writer.backend.explain(&self.key, &error));
        }
        if sent.is_err() {
            self.sending.shutdown().await;
            // What stays in a bucket is left to its lifecycle rule.
            let _ = upload.abort().await;
        }
        sent
    }

    /// What the next part still lacks.
    pub fn free_bytes(&self) -> usize {
        self.writer.backend.part_bytes - self.bytes
    }

    async fn send(&mut self) -> Result<()> {
        let upload = match &mut self.upload {
            Some(upload) => upload,
            None => self
                .upload
                .insert(self.writer.backend.begin(&self.key).await?),
        };
        let part = upload.put_part(self.pieces.drain(..).collect());
        let bytes = std::mem::take(&mut self.bytes);
        self.sending
            .spawn(async move { part.await.map(|()| bytes) });
        Ok(())
    }

    async fn wait_until_sending(&mut self, parts_max: usize) -> Result<()> {
        let backend = &self.writer.backend;
        while self.sending.len() > parts_max
            && let Some(sent) = self.sending.join_next().await
        {
            let bytes = sent
                .or_else(stopped)?
                .map_err(|error| backend.explain(&self.key, &error))?;
            self.writer.uploaded_bytes.fetch_add(bytes as u64, Relaxed);
            backend.pace(&self.key).await?;
        }
        Ok(())
    }
}
