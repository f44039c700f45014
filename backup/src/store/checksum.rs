//! The CRC-32 that follows the data of a log chunk or a state part.

use bytes::Bytes;

pub(crate) const TRAILER_BYTES: u64 = 4;

pub(super) fn trailer(data: &[u8]) -> Bytes {
    Bytes::copy_from_slice(&crc32fast::hash(data).to_le_bytes())
}

/// The data, and the difference between its checksum and the trailer.
fn split(object: &[u8], len: u64) -> Option<(&[u8], u32)> {
    let (data, trailer) = object.split_last_chunk().filter(|(data, _)| data.len() as u64 == len)?;
    Some((data, crc32fast::hash(data) ^ u32::from_le_bytes(*trailer)))
}

/// The `len` bytes of data in an object, or what is wrong with it.
pub(crate) fn verified(object: &Bytes, len: u64) -> Result<Bytes, String> {
    match split(object, len) {
        Some((data, 0)) => Ok(object.slice_ref(data)),
        Some(_) => Err("its checksum does not match".into()),
        None => {
            Err(format!("it has {} of {} bytes", object.len(), len.saturating_add(TRAILER_BYTES)))
        }
    }
}

/// The data of an object whose checksum one flipped bit explains. Other damage looks like that with
/// a probability of 2^-32 for each bit, so the caller must verify the result.
pub(crate) fn corrected(object: &[u8], len: u64) -> Option<Bytes> {
    const POLYNOMIAL: u32 = 0xedb8_8320;
    let (data, syndrome) = split(object, len)?;
    let mut data = data.to_vec();
    // A single bit of difference is in the trailer.
    if !syndrome.is_power_of_two() {
        let syndromes = std::iter::successors(Some(POLYNOMIAL), |crc| {
            Some((crc >> 1) ^ ((crc & 1) * POLYNOMIAL))
        });
        let (bit, _) = (0..data.len() * 8)
            .rev()
            .zip(syndromes)
            .find(|(_, candidate)| *candidate == syndrome)?;
        data[bit / 8] ^= 1 << (bit % 8);
    }
    Some(data.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_flipped_bit_is_corrected_and_two_are_not() {
        let data = Bytes::from_iter(0..100);
        for bit in 0..104 * 8 {
            let mut object = [data.clone(), trailer(&data)].concat();
            object[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(corrected(&object, 100).as_ref(), Some(&data), "bit {bit}");
            object[(bit / 8 + 9) % 104] ^= 4;
            assert_eq!(corrected(&object, 100), None);
        }
    }
}
