//! Reads the types that Blink adds to V8's format, such as files, images and cryptographic keys.

use serde_json::{Value, json};

use super::BlobInfo;
use super::token::double;
use super::writer::{date, number};
use crate::format::coding::ByteReader;

const POINT: &[&str] = &["x", "y", "z", "w"];
const RECTANGLE: &[&str] = &["x", "y", "width", "height"];
const MATRIX_2D: &[&str] = &["a", "b", "c", "d", "e", "f"];
const MATRIX_3D: &[&str] = &[
    "m11", "m12", "m13", "m14", "m21", "m22", "m23", "m24", "m31", "m32", "m33", "m34", "m41",
    "m42", "m43", "m44",
];

// These lists are indexed by Blink's numbers. An empty name is an unused number.
#[rustfmt::skip]
const ALGORITHMS: &[&str] = &[
    "", "AES-CBC", "HMAC", "RSASSA-PKCS1-v1_5", "", "SHA-1", "SHA-256", "SHA-384", "SHA-512",
    "AES-GCM", "RSA-OAEP", "AES-CTR", "AES-KW", "RSA-PSS", "ECDSA", "ECDH", "HKDF", "PBKDF2",
    "Ed25519", "X25519", "ChaCha20-Poly1305", "ML-DSA-44", "ML-DSA-65", "ML-DSA-87", "ML-KEM-768",
    "ML-KEM-1024",
];
const CURVES: &[&str] = &["", "P-256", "P-384", "P-521"];
const KEY_TYPES: &[&str] = &["", "public", "private", "secret"];

/// The usages of a key, from bit 1 upwards. Bit 0 is set if the key is extractable.
#[rustfmt::skip]
const USAGES: &[&str] = &[
    "encrypt", "decrypt", "sign", "verify", "deriveKey", "wrapKey", "unwrapKey", "deriveBits",
    "encapsulateKey", "encapsulateBits", "decapsulateKey", "decapsulateBits",
];

/// An object of one of Blink's types.
pub(super) enum HostObject<'a> {
    /// The type name, and an index into the record's blobs.
    Blob(&'static str, u64),
    FileList(Vec<u64>),
    /// An object that is ready to print.
    Plain(Value),
    /// An object, and the bytes of its `data` field.
    WithData(Value, &'a [u8]),
    Unknown,
}

/// Reads one of Blink's tags and its content. Returns `None` if the content is malformed.
pub(super) fn read<'a>(reader: &mut ByteReader<'a>) -> Option<HostObject<'a>> {
    Some(HostObject::Plain(match reader.u8()? {
        b'i' => return Some(HostObject::Blob("Blob", reader.varint()?)),
        b'e' => return Some(HostObject::Blob("File", reader.varint()?)),
        b'L' => {
            let indexes = (0..reader.varint()?).map(|_| reader.varint());
            return indexes.collect::<Option<_>>().map(HostObject::FileList);
        }
        b'#' => return image("ImageData", reader),
        b'g' => return image("ImageBitmap", reader),
        b'K' => return crypto_key(reader),
        b'Q' => numbers("DOMPoint", POINT, reader)?,
        b'W' => numbers("DOMPointReadOnly", POINT, reader)?,
        b'E' => numbers("DOMRect", RECTANGLE, reader)?,
        b'R' => numbers("DOMRectReadOnly", RECTANGLE, reader)?,
        b'I' => numbers("DOMMatrix", MATRIX_2D, reader)?,
        b'O' => numbers("DOMMatrixReadOnly", MATRIX_2D, reader)?,
        b'Y' => numbers("DOMMatrix", MATRIX_3D, reader)?,
        b'U' => numbers("DOMMatrixReadOnly", MATRIX_3D, reader)?,
        b'T' => {
            object("DOMQuad", &["p1", "p2", "p3", "p4"], || numbers("DOMPoint", POINT, reader))?
        }
        b'x' => {
            let exception = object("DOMException", &["name", "message"], || text(reader))?;
            let _unused_stack = text(reader)?;
            exception
        }
        b'q' => {
            let mut error = object("QuotaExceededError", &["message"], || text(reader))?;
            let _unused_stack = text(reader)?;
            for name in ["quota", "requested"] {
                let is_set = reader.varint()? != 0;
                let amount = double(reader)?;
                error[name] = if is_set { number(amount) } else { Value::Null };
            }
            error
        }
        b'k' => object("RTCCertificate", &["privateKey", "certificate"], || text(reader))?,
        b'n' => handle("FileSystemFileHandle", reader)?,
        b'N' => handle("FileSystemDirectoryHandle", reader)?,
        _ => return Some(HostObject::Unknown),
    }))
}

/// Describes a blob or file. Only the index is available if `blobs` has no entry for it.
pub(super) fn blob(type_name: &str, index: u64, blobs: &[BlobInfo]) -> Value {
    let Some(info) = usize::try_from(index).ok().and_then(|index| blobs.get(index)) else {
        return json!({"$type": type_name, "index": index});
    };
    let fields = [
        ("$type", Some(type_name.into())),
        ("name", info.file_name.as_deref().map(Value::from)),
        ("type", Some(info.mime_type.as_str().into())),
        ("size", Some(info.size.into())),
        ("lastModified", info.last_modified_ms.map(|ms| date(ms as f64))),
        ("path", info.path.as_deref().map(Value::from)),
    ];
    fields.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
}

fn object(
    type_name: &str,
    names: &[&str],
    mut read: impl FnMut() -> Option<Value>,
) -> Option<Value> {
    let mut object = json!({"$type": type_name});
    for name in names {
        object[name] = read()?;
    }
    Some(object)
}

fn numbers(type_name: &str, names: &[&str], reader: &mut ByteReader<'_>) -> Option<Value> {
    object(type_name, names, || double(reader).map(number))
}

fn text(reader: &mut ByteReader<'_>) -> Option<Value> {
    Some(String::from_utf8_lossy(reader.sized(usize::MAX)?).into())
}

fn handle(type_name: &str, reader: &mut ByteReader<'_>) -> Option<Value> {
    let name = text(reader)?;
    let _token_index = reader.varint()?;
    Some(json!({"$type": type_name, "name": name}))
}

fn image<'a>(type_name: &str, reader: &mut ByteReader<'a>) -> Option<HostObject<'a>> {
    // Tagged settings come first. Setting 7 is a colour space of 16 doubles.
    loop {
        match reader.varint()? {
            0 => break,
            1..=6 | 8 => _ = reader.varint()?,
            7 => _ = reader.take(16 * 8)?,
            _ => return Some(HostObject::Unknown),
        }
    }
    let image = object(type_name, &["width", "height"], || reader.varint().map(Value::from))?;
    Some(HostObject::WithData(image, reader.sized(usize::MAX)?))
}

fn crypto_key<'a>(reader: &mut ByteReader<'a>) -> Option<HostObject<'a>> {
    // Each kind of key has its own fields. The kinds are AES, HMAC, RSA, elliptic curves, key
    // derivation, and algorithms without parameters.
    let fields: &[&str] = match reader.u8()? {
        1 => &["algorithm", "length"],
        2 => &["length", "hash"],
        4 => &["algorithm", "type", "modulusLength", "publicExponent", "hash"],
        5 => &["algorithm", "type", "namedCurve"],
        6 => &["algorithm"],
        7..=9 => &["algorithm", "type"],
        _ => return Some(HostObject::Unknown),
    };

    let mut key = json!({"$type": "CryptoKey", "algorithm": "HMAC", "type": "secret"});
    for field in fields {
        key[field] = match *field {
            "algorithm" | "hash" => name(ALGORITHMS, reader.varint()?),
            "type" => name(KEY_TYPES, reader.varint()?),
            "namedCurve" => name(CURVES, reader.varint()?),
            "length" => reader.varint()?.checked_mul(8)?.into(),
            "publicExponent" => hex::encode(reader.sized(usize::MAX)?).into(),
            _ => reader.varint()?.into(),
        };
    }

    let bits = reader.varint()?;
    key["extractable"] = (bits & 1 == 1).into();
    key["usages"] = (1..)
        .zip(USAGES)
        .filter(|(bit, _)| bits >> bit & 1 == 1)
        .map(|(_, usage)| *usage)
        .collect();
    Some(HostObject::WithData(key, reader.sized(usize::MAX)?))
}

/// Returns the name for a number, or the number itself if it has no name.
fn name(names: &[&str], number: u64) -> Value {
    let name = usize::try_from(number).ok().and_then(|index| names.get(index));
    name.filter(|name| !name.is_empty()).map_or(number.into(), |name| (*name).into())
}
