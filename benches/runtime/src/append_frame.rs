//! The frames of the benchmark: a big-endian length, a body, and the CRC-32C of the body, which the
//! length includes. The response to a frame is its CRC, after the frame was written to the file.

/// The size of the length field.
pub const LENGTH_BYTES: usize = 4;
/// The size of a response.
pub const RESPONSE_BYTES: usize = 4;

/// Builds a frame with `bytes` bytes after the length.
pub fn build(bytes: usize) -> Vec<u8> {
    let body: Vec<u8> = (0..bytes - 4)
        .map(|i| (i as u8).wrapping_mul(167) ^ (i >> 8) as u8)
        .collect();
    let mut frame = (bytes as u32).to_be_bytes().to_vec();
    frame.extend_from_slice(&body);
    frame.extend_from_slice(&crc32c::crc32c(&body).to_be_bytes());
    frame
}

/// Checks the CRCs of all complete frames at the start of `bytes` and appends them to `responses`.
/// Returns the total length of these frames.
///
/// # Panics
///
/// If a CRC is wrong, which means that the server has confused its buffers.
pub fn check_complete(bytes: &[u8], responses: &mut Vec<u8>) -> usize {
    let mut done = 0;
    while let Some((length, rest)) = bytes[done..].split_first_chunk::<LENGTH_BYTES>() {
        let length = u32::from_be_bytes(*length) as usize;
        let Some(frame) = rest.get(..length) else {
            break;
        };
        let (body, crc) = frame.split_at(length - 4);
        assert_eq!(
            crc32c::crc32c(body).to_be_bytes(),
            crc,
            "frame was damaged on its way"
        );
        responses.extend_from_slice(crc);
        done += LENGTH_BYTES + length;
    }
    done
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incomplete_frames_are_ignored() {
        let mut two = build(100);
        two.extend(build(50));
        let mut responses = Vec::new();
        assert_eq!(check_complete(&two[..two.len() - 1], &mut responses), 104);
        assert_eq!(responses.len(), 4);
        assert_eq!(check_complete(&two, &mut responses), two.len());
    }
}
