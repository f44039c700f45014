//! Reads PEM files. For a file that cannot be used, the error names the cause and the conversion,
//! and never quotes the file.

use std::{fs, io, path::Path};

use rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};
use yasna::models::ObjectIdentifier;

const SUPPORTED_KEYS: &str = "RSA of 2048 to 4096 bits, ECDSA P-256 or P-384, or Ed25519";
const CORRUPT: &str = "the PEM text is corrupt: it needs a BEGIN line, base64 and an END line";

/// What a file is expected to hold.
#[derive(Clone, Copy)]
enum Content {
    Certificates,
    Key,
}

/// Empty if the file has no certificate in any known format.
pub(super) fn certificates(path: &Path) -> io::Result<Vec<CertificateDer<'static>>> {
    let bytes = fs::read(path)?;
    let text = normalized(&bytes);
    match CertificateDer::pem_slice_iter(text.as_bytes()).collect::<Result<Vec<_>, _>>() {
        Ok(found) if !found.is_empty() => Ok(found),
        Ok(none) => conversion(path, &bytes, &text, Content::Certificates)
            .map_or(Ok(none), |why| Err(invalid(why))),
        // The headers of an encrypted key in the same file are not base64.
        Err(_) => {
            Err(invalid(conversion(path, &bytes, &text, Content::Key).unwrap_or(CORRUPT.into())))
        }
    }
}

/// A key that rustls can sign with.
pub(super) fn private_key(path: &Path) -> io::Result<PrivateKeyDer<'static>> {
    let bytes = fs::read(path)?;
    let text = normalized(&bytes);
    let key = PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|_| {
        let why = if text.contains("PRIVATE KEY") {
            CORRUPT
        } else if text.contains("BEGIN CERTIFICATE") {
            "it holds a certificate, and no key"
        } else {
            "it holds no private key"
        };
        invalid(conversion(path, &bytes, &text, Content::Key).unwrap_or(why.into()))
    })?;
    match rustls::crypto::ring::sign::any_supported_type(&key) {
        Ok(_) => Ok(key),
        Err(_) => Err(invalid(why_unsupported(path, &key))),
    }
}

pub(super) fn invalid(why: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}

/// Undoes what editors and `cat` do: UTF-16, byte-order marks, indentation, other line endings, and
/// two files joined without a line break.
fn normalized(bytes: &[u8]) -> String {
    let text = encoding_rs::UTF_8.decode(bytes).0.replace('\u{feff}', "");
    let text = text.replace("-----BEGIN", "\n-----BEGIN");
    text.split(['\r', '\n']).flat_map(|line| [line.trim(), "\n"]).collect()
}

/// The format of a file that is not plain PEM, and the command that converts it.
fn conversion(path: &Path, bytes: &[u8], text: &str, content: Content) -> Option<String> {
    const SEQUENCE: u8 = 0x30;
    const INTEGER: u8 = 0x02;
    const OBJECT_IDENTIFIER: u8 = 0x06;

    let file = path.display();
    let (pkcs12_options, out) = match content {
        Content::Certificates => ("-nokeys", format!("-out {file}.pem")),
        Content::Key => ("-nocerts -nodes", format!("-out {file}.key")),
    };
    let has = |label: &str| text.contains(&format!("-----BEGIN {label}-----"));
    // The content of the outermost ASN.1 sequence.
    let der = match bytes {
        [SEQUENCE, length, rest @ ..] if !text.contains("-----BEGIN") => {
            rest.get(usize::from(length.saturating_sub(0x80))..).unwrap_or_default()
        }
        _ => &[],
    };
    let (format, command) = match (content, der) {
        _ if matches!(bytes, [0xfe, 0xed, 0xfe, 0xed, ..] | [0xce, 0xce, 0xce, 0xce, ..]) => (
            "a Java key store (JKS)",
            format!(
                "keytool -importkeystore -srckeystore {file} -destkeystore {file}.p12 \
                 -deststoretype PKCS12 && openssl pkcs12 -in {file}.p12 {pkcs12_options} {out}"
            ),
        ),
        // Version 3.
        (_, [INTEGER, 1, 3, ..]) => {
            ("a PKCS#12 key store", format!("openssl pkcs12 -in {file} {pkcs12_options} {out}"))
        }
        (Content::Key, [INTEGER | SEQUENCE, ..]) => {
            ("DER, not PEM", format!("openssl pkey -inform DER -in {file} {out}"))
        }
        (Content::Key, _) if has("ENCRYPTED PRIVATE KEY") || text.contains("4,ENCRYPTED") => {
            ("an encrypted key", format!("openssl pkey -in {file} {out}"))
        }
        (Content::Key, _) if has("DSA PRIVATE KEY") => return Some(needs_new_key("DSA")),
        (Content::Key, _) if has("SM2 PRIVATE KEY") => return Some(needs_new_key("SM2")),
        (Content::Key, _) if has("OPENSSH PRIVATE KEY") => return Some(needs_new_key("OpenSSH")),
        (Content::Certificates, [SEQUENCE, ..]) => {
            ("DER, not PEM", format!("openssl x509 -inform DER -in {file} {out}"))
        }
        (Content::Certificates, [OBJECT_IDENTIFIER, ..]) => {
            ("PKCS#7", format!("openssl pkcs7 -inform DER -print_certs -in {file} {out}"))
        }
        (Content::Certificates, _) if has("PKCS7") => {
            ("PKCS#7", format!("openssl pkcs7 -print_certs -in {file} {out}"))
        }
        (Content::Certificates, _) if has("TRUSTED CERTIFICATE") => {
            ("in OpenSSL's trusted format", format!("openssl x509 -in {file} {out}"))
        }
        _ => return None,
    };
    Some(format!("it is {format}; convert it with `{command}`"))
}

/// Tells the algorithm by the object identifiers in the key.
fn why_unsupported(path: &Path, key: &PrivateKeyDer<'_>) -> String {
    const RSA: &[u64] = &[1, 2, 840, 113_549, 1, 1, 1];
    /// P-256, P-384, and the field type of explicit curve parameters.
    const CONVERTIBLE: [&[u64]; 3] =
        [&[1, 2, 840, 10_045, 3, 1, 7], &[1, 3, 132, 0, 34], &[1, 2, 840, 10_045, 1, 1]];
    const UNSUPPORTED: [(&str, &[u64]); 6] = [
        ("ECDSA P-521", &[1, 3, 132, 0, 35]),
        ("ECDSA secp256k1", &[1, 3, 132, 0, 10]),
        ("SM2", &[1, 2, 156, 10_197, 1, 301]),
        ("Ed448", &[1, 3, 101, 113]),
        ("DSA", &[1, 2, 840, 10_040, 4, 1]),
        ("RSA-PSS", &[1, 2, 840, 113_549, 1, 1, 10]),
    ];

    let has = |oid: &[u64]| {
        let oid = yasna::construct_der(|der| der.write_oid(&ObjectIdentifier::from_slice(oid)));
        key.secret_der().windows(oid.len()).any(|bytes| bytes == oid)
    };
    if CONVERTIBLE.into_iter().any(has) {
        let file = path.display();
        return format!(
            "the EC key lacks its public key (as from Java), or has a compressed one or explicit \
             curve parameters; convert it with `openssl ec -in {file} -param_enc named_curve \
             -conv_form uncompressed -out {file}.key`"
        );
    }
    if has(RSA) || matches!(key, PrivateKeyDer::Pkcs1(_)) {
        return needs_new_key("RSA with this size or exponent");
    }
    let known = UNSUPPORTED.into_iter().find(|(_, oid)| has(oid));
    needs_new_key(known.map_or("this algorithm or curve", |(name, _)| name))
}

fn needs_new_key(kind: &str) -> String {
    format!(
        "unsupported key: {kind}. Get a certificate for a new key ({SUPPORTED_KEYS}), such as \
         from `openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out new.key`"
    )
}
