//! Encodes and decodes frames.
//!
//! ```text
//! length of the rest 4 | serialization 1 | header length 3 | header | body        big-endian
//! ```

use bytes::{Buf, BufMut, BytesMut};

use super::{FRAME_BYTES, Frame, HEADER_BYTES, InvalidFrame, Serialization, header};

impl Frame {
    /// Splits the first frame off `input`; `None` while it is incomplete. Declared sizes are
    /// checked as soon as they arrive, and nothing is allocated based on them.
    ///
    /// # Errors
    /// See [`InvalidFrame`].
    pub fn decode(input: &mut BytesMut) -> Result<Option<Self>, InvalidFrame> {
        let mut head = &input[..];
        let Ok(length) = head.try_get_u32().map(|length| length as usize) else { return Ok(None) };
        if length > FRAME_BYTES {
            return Err(InvalidFrame::TooLarge(length));
        }
        let rest = length.checked_sub(4).ok_or(InvalidFrame::Truncated)?;
        let Ok(word) = head.try_get_u32() else { return Ok(None) };
        let (kind, header_length) = (word.to_be_bytes()[0], (word & 0xff_ffff) as usize);
        let read = match kind {
            0 => header::read_json,
            1 => header::read_binary,
            other => return Err(InvalidFrame::Serialization(other)),
        };
        if header_length > HEADER_BYTES {
            return Err(InvalidFrame::HeaderTooLarge(header_length));
        }
        if header_length > rest {
            return Err(InvalidFrame::Truncated);
        }
        if head.len() < rest {
            return Ok(None);
        }
        let frame = read(&head[..header_length])?;
        input.advance(8 + header_length);
        Ok(Some(frame.with_body(input.split_to(rest - header_length).freeze())))
    }

    /// Encodes everything before the body.
    ///
    /// # Errors
    /// The frame or its header is over the limit.
    pub fn encode_head(&self) -> Result<Vec<u8>, InvalidFrame> {
        let mut out = Vec::with_capacity(256);
        out.put_u64(0);
        match self.serialization {
            Serialization::Json => header::write_json(self, &mut out),
            Serialization::Binary => header::write_binary(self, &mut out),
        }
        let header = out.len() - 8;
        let length = 4 + header + self.body.len();
        let within = |size: usize, max| u32::try_from(size).ok().filter(|_| size <= max);
        // The response to a batch has an id for each message.
        let max = if self.is_response() { FRAME_BYTES } else { HEADER_BYTES };
        let header = within(header, max).ok_or(InvalidFrame::HeaderTooLarge(header))?;
        let length = within(length, FRAME_BYTES).ok_or(InvalidFrame::TooLarge(length))?;
        out[..4].copy_from_slice(&length.to_be_bytes());
        out[4..8].copy_from_slice(&header.to_be_bytes());
        out[4] = u8::from(self.serialization == Serialization::Binary);
        Ok(out)
    }
}
