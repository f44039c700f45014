//! The gRPC codec of all services: Protobuf, with buffers sized for the call.
//!
//! tonic's default allocates 8 KiB twice per call, and repeatedly doubles a stream's buffer.

use std::marker::PhantomData;

use bytes::BufMut;
use prost::Message;
use tonic::{
    Status,
    codec::{self, BufferSettings, EncodeBuf},
};
use tonic_prost::ProstDecoder;

const INITIAL_BYTES: usize = 2 << 10;
/// A stream's buffer is sent when it holds this much.
const CHUNK_BYTES: usize = 60 << 10;

fn buffers() -> BufferSettings {
    BufferSettings::new(INITIAL_BYTES, CHUNK_BYTES)
}

#[derive(Debug)]
pub(crate) struct Codec<E, D>(PhantomData<(E, D)>);

impl<E, D> Default for Codec<E, D> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<E: Message + 'static, D: Message + Default + 'static> codec::Codec for Codec<E, D> {
    type Encode = E;
    type Decode = D;
    type Encoder = Encoder<E>;
    type Decoder = ProstDecoder<D>;

    fn encoder(&mut self) -> Encoder<E> {
        Encoder { encoded: 0, item: PhantomData }
    }

    fn decoder(&mut self) -> ProstDecoder<D> {
        ProstDecoder::new(buffers())
    }
}

#[derive(Debug)]
pub(crate) struct Encoder<E> {
    /// Bytes of the stream so far.
    encoded: usize,
    item: PhantomData<E>,
}

impl<E: Message> codec::Encoder for Encoder<E> {
    type Item = E;
    type Error = Status;

    fn encode(&mut self, item: E, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        let len = item.encoded_len();
        if buffer.chunk_mut().len() < len {
            // A stream that has carried a lot of data is likely to carry more.
            buffer.reserve(len + self.encoded.saturating_mul(4).min(CHUNK_BYTES));
        }
        self.encoded = self.encoded.saturating_add(len);
        item.encode_raw(buffer);
        Ok(())
    }

    fn buffer_settings(&self) -> BufferSettings {
        buffers()
    }
}
