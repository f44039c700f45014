//! The fields of an X.509 certificate that rustls does not expose.
#![expect(
    clippy::redundant_closure_for_method_calls,
    reason = "the methods of yasna are not general enough in their lifetimes"
)]

use yasna::{ASN1Result, BERReader, BERReaderSeq, Tag, tags::TAG_UTCTIME};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Certificate {
    /// Version 1 has no extensions, so it cannot name a host.
    pub(super) is_version_1: bool,
    /// The encoded names.
    pub(super) issuer: Vec<u8>,
    pub(super) subject: Vec<u8>,
    /// Seconds since the epoch, both inclusive.
    pub(super) not_before: i64,
    pub(super) not_after: i64,
}

impl Certificate {
    /// Follows RFC 5280, section 4.1. Verifies nothing.
    pub(super) fn parse(der: &[u8]) -> ASN1Result<Self> {
        yasna::parse_ber(der, |reader| {
            reader.read_sequence(|signed| {
                let certificate = signed.next().read_sequence(Self::read_fields)?;
                skip_rest(signed).map(|()| certificate)
            })
        })
    }

    fn read_fields(fields: &mut BERReaderSeq<'_, '_>) -> ASN1Result<Self> {
        let version = fields
            .read_optional(|field| field.read_tagged(Tag::context(0), |reader| reader.read_u8()))?;
        let _serial = fields.next().read_der()?;
        let _algorithm = fields.next().read_der()?;
        let issuer = fields.next().read_der()?;
        let (not_before, not_after) = fields
            .next()
            .read_sequence(|times| Ok((read_time(times.next())?, read_time(times.next())?)))?;
        let subject = fields.next().read_der()?;
        skip_rest(fields)?;
        Ok(Self { is_version_1: version.is_none(), issuer, subject, not_before, not_after })
    }
}

fn read_time(reader: BERReader<'_, '_>) -> ASN1Result<i64> {
    Ok(match reader.lookahead_tag()? {
        TAG_UTCTIME => reader.read_utctime()?.datetime().unix_timestamp(),
        _ => reader.read_generalized_time()?.datetime().unix_timestamp(),
    })
}

fn skip_rest(fields: &mut BERReaderSeq<'_, '_>) -> ASN1Result<()> {
    while fields.read_optional(|field| field.read_der())?.is_some() {}
    Ok(())
}
