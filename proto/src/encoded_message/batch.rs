//! Stored messages in a batch, which takes the place of one message in the response to a pull with
//! [`crate::header::BULK_RECEIVE`].
//!
//! ```text
//! zero 1 | (offset 8 | store time 8 | length 4 | message)... | CRC-32 of all that 4
//! ```

use bytes::{Buf, BufMut, Bytes};

use super::Malformed;
use crate::{QueueOffset, Timestamp};

/// No Protobuf message starts with this byte.
const MARKER: u8 = 0;
const ENTRY_HEAD_BYTES: usize = 20;
const CRC_BYTES: usize = 4;

/// Appends a message to a batch, which starts as an empty buffer.
///
/// # Panics
/// The message is larger than 4 GiB.
pub fn append(batch: &mut Vec<u8>, offset: QueueOffset, stored: Timestamp, message: &[u8]) {
    if batch.is_empty() {
        batch.put_u8(MARKER);
    }
    batch.put_u64(offset.0);
    batch.put_u64(stored.0);
    batch.put_u32(message.len().try_into().expect("the log holds no larger message"));
    batch.put_slice(message);
}

/// Completes a batch of at least one message.
pub fn finish(batch: &mut Vec<u8>) {
    batch.put_u32(crc32fast::hash(batch));
}

/// Whether a part of a response is a batch, and not a message.
pub fn is_batch(part: &[u8]) -> bool {
    part.first() == Some(&MARKER)
}

/// The offset, store time and bytes of each message.
///
/// # Errors
/// The batch is corrupt.
pub fn read(batch: &Bytes) -> Result<Vec<(QueueOffset, Timestamp, Bytes)>, Malformed> {
    let (covered, crc) = batch.split_last_chunk::<CRC_BYTES>().ok_or(Malformed)?;
    if !is_batch(covered) || crc32fast::hash(covered) != u32::from_be_bytes(*crc) {
        return Err(Malformed);
    }
    let mut rest = &covered[1..];
    let mut messages = Vec::new();
    while !rest.is_empty() {
        let mut head = rest.split_off(..ENTRY_HEAD_BYTES).ok_or(Malformed)?;
        let offset = QueueOffset(head.get_u64());
        let stored = Timestamp(head.get_u64());
        let message = rest.split_off(..head.get_u32() as usize).ok_or(Malformed)?;
        messages.push((offset, stored, batch.slice_ref(message)));
    }
    Ok(messages)
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOLDEN: &[u8] = b"\0\0\0\0\0\0\0\0\x07\0\0\0\0\0\0\0\x09\0\0\0\x02hi\xe6\xf7\x82\xb0";

    #[test]
    fn golden_batch() {
        let mut batch = Vec::new();
        append(&mut batch, QueueOffset(7), Timestamp(9), b"hi");
        finish(&mut batch);
        assert_eq!(batch, GOLDEN);
        assert_eq!(read(&batch.into()), Ok(vec![(QueueOffset(7), Timestamp(9), "hi".into())]));
    }

    #[test]
    fn a_corrupt_or_truncated_batch_is_an_error() {
        for at in 0..GOLDEN.len() {
            let mut corrupt = GOLDEN.to_vec();
            corrupt[at] ^= 1;
            assert_eq!(read(&corrupt.into()), Err(Malformed));
        }
        for length in 2..GOLDEN.len() - CRC_BYTES {
            let mut truncated = GOLDEN[..length].to_vec();
            finish(&mut truncated);
            assert_eq!(read(&truncated.into()), Err(Malformed));
        }
    }
}
