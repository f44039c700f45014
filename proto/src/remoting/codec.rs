//! Encodes and decodes frames.
//!
//! ```text
//! length of the rest 4 | serialization 1 | header length 3 | header | body        big-endian
//! ```

use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::{FRAME_BYTES, Frame, HEADER_BYTES, Header, InvalidFrame, Serialization, header};

impl Header {
    /// Splits the first frame off `input`, reads its header into this one and returns its body;
    /// `None` while it is incomplete. Declared sizes are checked as soon as they arrive, and nothing
    /// is allocated based on them.
    ///
    /// # Errors
    /// See [`InvalidFrame`].
    pub fn decode(&mut self, input: &mut BytesMut) -> Result<Option<Bytes>, InvalidFrame> {
        self.clear();
        let mut head = &input[..];
        let Ok(length) = head.try_get_u32().map(|length| length as usize) else { return Ok(None) };
        if length > FRAME_BYTES {
            return Err(InvalidFrame::TooLarge(length));
        }
        let rest = length.checked_sub(4).ok_or(InvalidFrame::Truncated)?;
        let Ok(word) = head.try_get_u32() else { return Ok(None) };
        let kind = word.to_be_bytes()[0];
        let header_length = (word & 0xff_ffff) as usize;
        let form = match kind {
            0 => Serialization::Json,
            1 => Serialization::Binary,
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
        self.read(form, &head[..header_length])?;
        input.advance(8 + header_length);
        // Even an empty slice of the buffer would keep it allocated.
        Ok(Some(match rest - header_length {
            0 => Bytes::new(),
            length => input.split_to(length).freeze(),
        }))
    }
}

impl Frame {
    /// Splits the first frame off `input`, as [`Header::decode`] does.
    ///
    /// # Errors
    /// See [`InvalidFrame`].
    pub fn decode(input: &mut BytesMut) -> Result<Option<Self>, InvalidFrame> {
        let mut header = Header::default();
        Ok(header.decode(input)?.map(|body| header.to_frame(body)))
    }

    /// Encodes everything before the body.
    ///
    /// # Errors
    /// The frame or its header is over the limit.
    pub fn encode_head(&self) -> Result<Vec<u8>, InvalidFrame> {
        let mut out = Vec::with_capacity(256);
        let fields = Vec::from_iter(self.fields.iter().map(|(name, value)| (&**name, &**value)));
        self.append_head(&fields, &mut out).map(|()| out)
    }

    /// Like [`Self::encode_head`], with `fields` in place of the frame's own, at the end of `out`.
    ///
    /// # Errors
    /// The same. `out` is unchanged then.
    pub fn append_head(
        &self,
        fields: &[(&str, &str)],
        out: &mut Vec<u8>,
    ) -> Result<(), InvalidFrame> {
        let start = out.len();
        out.put_u64(0);
        header::write(self, fields, out);
        self.set_lengths(&mut out[start..]).inspect_err(|_| out.truncate(start))
    }

    fn set_lengths(&self, out: &mut [u8]) -> Result<(), InvalidFrame> {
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
        Ok(())
    }
}
