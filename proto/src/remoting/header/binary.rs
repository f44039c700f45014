//! The binary form of a header:
//!
//! ```text
//! code 2 | language 1 | version 2 | opaque 4 | flag 4 | length 4 | remark | length 4 | fields
//! field: length 2 | name | length 4 | value
//! ```

use bytes::{Buf, BufMut};

use super::{Frame, Header, InvalidFrame, LANGUAGES, OTHER, language};

pub(super) fn read(header: &mut Header, mut bytes: &[u8]) -> Result<(), InvalidFrame> {
    let input = &mut bytes;
    header.code = input.try_get_i16()?.into();
    header.language = language(input.try_get_u8()?.into());
    header.version = input.try_get_i16()?.into();
    header.opaque = input.try_get_i32()?;
    header.flag = input.try_get_i32()?;
    header.remark = String::from_utf8_lossy(long(input)?).into_owned();
    let fields = &mut long(input)?;
    while !fields.is_empty() {
        let length = fields.try_get_u16()?.into();
        let name = header.push_text(&String::from_utf8_lossy(take(fields, length)?));
        let value = header.push_text(&String::from_utf8_lossy(long(fields)?));
        header.fields.push((name, value));
    }
    Ok(())
}

pub(super) fn write(frame: &Frame, fields: &[(&str, &str)], out: &mut Vec<u8>) {
    // Codes above 32,767 do not fit; RocketMQ truncates them too.
    out.put_slice(&frame.code.to_be_bytes()[2..]);
    let language = (0..).zip(LANGUAGES).find(|(_, name)| *name == frame.language);
    out.put_u8(language.map_or(OTHER, |(number, _)| number));
    out.put_slice(&frame.version.to_be_bytes()[2..]);
    out.put_i32(frame.opaque);
    out.put_i32(frame.flag);
    put_long(out, |out| out.put_slice(frame.remark.as_bytes()));
    put_long(out, |out| {
        for (name, value) in fields {
            let Ok(length) = u16::try_from(name.len()) else { continue };
            out.put_u16(length);
            out.put_slice(name.as_bytes());
            put_long(out, |out| out.put_slice(value.as_bytes()));
        }
    });
}

fn take<'a>(input: &mut &'a [u8], length: usize) -> Result<&'a [u8], InvalidFrame> {
    input.split_off(..length).ok_or(InvalidFrame::Truncated)
}

/// Reads bytes with a four-byte length prefix.
fn long<'a>(input: &mut &'a [u8]) -> Result<&'a [u8], InvalidFrame> {
    let length = input.try_get_u32()? as usize;
    take(input, length)
}

/// A length that does not fit makes the header too large anyway.
fn put_long(out: &mut Vec<u8>, content: impl FnOnce(&mut Vec<u8>)) {
    out.put_u32(0);
    let start = out.len();
    content(out);
    let length = u32::try_from(out.len() - start).unwrap_or(u32::MAX);
    out[start - 4..start].copy_from_slice(&length.to_be_bytes());
}
