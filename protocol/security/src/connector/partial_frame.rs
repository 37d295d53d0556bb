//! Receives one frame (a size of four bytes, then that many) over any number of reads.

use std::io::{self, ErrorKind, Read};
use std::mem;

const SIZE_BYTES: usize = 4;
/// How a response of an HTTP server begins. As a size it is more than 1 GiB.
const HTTP_RESPONSE: &[u8] = b"HTTP";

/// What has arrived of a frame. Its memory grows with the bytes, not with the size that the peer claims.
#[derive(Default)]
pub(super) struct PartialFrame {
    size: Vec<u8>,
    content: Vec<u8>,
}

impl PartialFrame {
    /// Returns the frame without its size, and reads nothing beyond it. After `WouldBlock` it can be called again.
    pub fn receive(&mut self, from: &mut impl Read, bytes_max: usize) -> io::Result<Vec<u8>> {
        fill(&mut self.size, SIZE_BYTES, from)?;
        let size = self.size.first_chunk().expect("the size is complete");
        let size = u32::from_be_bytes(*size) as usize;
        if size > bytes_max {
            let text = match self.size == HTTP_RESPONSE {
                true => "this is an HTTP port, not a Kafka listener: use a port of the broker's \
                         listeners setting"
                    .to_owned(),
                false => format!("the response is too large: {size} bytes"),
            };
            return Err(io::Error::new(ErrorKind::InvalidData, text));
        }
        fill(&mut self.content, size, from)?;
        Ok(mem::take(self).content)
    }

    pub fn received_bytes(&self) -> usize {
        self.size.len() + self.content.len()
    }
}

fn fill(bytes: &mut Vec<u8>, length: usize, from: &mut impl Read) -> io::Result<()> {
    let missing = length - bytes.len();
    from.take(missing as u64).read_to_end(bytes)?;
    match bytes.len() == length {
        true => Ok(()),
        false => Err(ErrorKind::UnexpectedEof.into()),
    }
}
