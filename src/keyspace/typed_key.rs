//! The Rust types that can be keys of a [`TypedKeyspace`](crate::TypedKeyspace).

use std::ops::Range;

use super::key::NoBound;
use crate::format::range_tombstone::after_prefix;
use crate::format::tuple::{ESCAPE, KeyReader, KeyWriter};

/// A key type whose encoding sorts as the type itself does: an integer, `bool`, `String`,
/// `Vec<u8>`, `[u8; N]`, or a tuple of up to six key types.
///
/// The encoding is a stored format, which `docs/formats/typed-keys.md` specifies. A type of your
/// own delegates to one of these types:
///
/// ```
/// use beachdb::{EncodeKey, KeyReader, KeyWriter, TypedKey};
///
/// struct UserId(u64);
///
/// impl EncodeKey<UserId> for UserId {
///     fn encode_key(&self, writer: &mut KeyWriter) {
///         self.0.encode_key(writer);
///     }
/// }
///
/// impl TypedKey for UserId {
///     fn decode_key(reader: &mut KeyReader<'_>) -> Option<UserId> {
///         u64::decode_key(reader).map(UserId)
///     }
/// }
///
/// assert_eq!(UserId(7).to_key_bytes(), [0x15, 7]);
/// ```
#[doc(alias("tuple", "composite key", "order-preserving"))]
pub trait TypedKey: EncodeKey<Self> + Sized {
    /// Reads one key of this type. Returns `None` if the next bytes encode something else.
    fn decode_key(reader: &mut KeyReader<'_>) -> Option<Self>;

    /// Decodes a whole key. Returns `None` if the bytes are not exactly one key of this type.
    fn from_key_bytes(bytes: &[u8]) -> Option<Self> {
        KeyReader::read_all(bytes, Self::decode_key)
    }
}

/// A value that can stand for a key of type `K`: the key itself, a reference to it, or a borrowed
/// form such as `("tide", 5)` for `(String, i64)`.
pub trait EncodeKey<K> {
    /// Appends the encoding of this key.
    fn encode_key(&self, writer: &mut KeyWriter);

    /// Returns the encoding of this key.
    fn to_key_bytes(&self) -> Vec<u8> {
        let mut writer = KeyWriter::default();
        self.encode_key(&mut writer);
        writer.into_bytes()
    }
}

/// The beginning of a key of type `K`: the first elements of a tuple, such as `("tide",)` for
/// `(String, i64)`, or the first characters or bytes of a `String` or a `Vec<u8>`.
pub trait KeyPrefix<K> {
    /// Returns the encoding of this prefix.
    fn to_prefix_bytes(&self) -> Vec<u8>;

    /// Returns the range of the encoded keys that have this prefix.
    fn to_prefix_range(&self) -> Range<Vec<u8>> {
        // A plain byte prefix would be wrong: the encoding of "a" is a prefix of that of "a\0".
        let from = self.to_prefix_bytes();
        let to = [&from[..], &[ESCAPE]].concat();
        from..to
    }
}

impl<K, T: EncodeKey<K> + ?Sized> EncodeKey<K> for &T {
    fn encode_key(&self, writer: &mut KeyWriter) {
        T::encode_key(self, writer);
    }
}

impl<K, T: KeyPrefix<K> + ?Sized> KeyPrefix<K> for &T {
    fn to_prefix_bytes(&self) -> Vec<u8> {
        T::to_prefix_bytes(self)
    }

    fn to_prefix_range(&self) -> Range<Vec<u8>> {
        T::to_prefix_range(self)
    }
}

impl<K> KeyPrefix<K> for NoBound {
    fn to_prefix_bytes(&self) -> Vec<u8> {
        match *self {}
    }
}

/// Makes a string a prefix of longer strings. Its encoding only lacks the terminator.
macro_rules! impl_string_prefix {
    ($($key:ty: $prefix:ty),*) => {$(
        impl KeyPrefix<$key> for $prefix {
            fn to_prefix_bytes(&self) -> Vec<u8> {
                let mut bytes = EncodeKey::<$key>::to_key_bytes(self);
                bytes.pop();
                bytes
            }

            fn to_prefix_range(&self) -> Range<Vec<u8>> {
                let from = KeyPrefix::<$key>::to_prefix_bytes(self);
                let to = after_prefix(&from).expect("a type code is below 0xff");
                from..to
            }
        }
    )*};
}

impl_string_prefix!(String: str, String: String, Vec<u8>: [u8], Vec<u8>: Vec<u8>);

impl<K> EncodeKey<K> for NoBound {
    fn encode_key(&self, _: &mut KeyWriter) {
        match *self {}
    }
}

macro_rules! impl_integers {
    ($($unsigned:ty, $signed:ty);*) => {$(
        impl EncodeKey<$unsigned> for $unsigned {
            fn encode_key(&self, writer: &mut KeyWriter) {
                writer.integer(/* is_negative */ false, *self as u128);
            }
        }

        impl TypedKey for $unsigned {
            fn decode_key(reader: &mut KeyReader<'_>) -> Option<Self> {
                let (is_negative, magnitude) = reader.integer()?;
                if is_negative {
                    return None;
                }
                Self::try_from(magnitude).ok()
            }
        }

        impl EncodeKey<$signed> for $signed {
            fn encode_key(&self, writer: &mut KeyWriter) {
                writer.integer(*self < 0, self.unsigned_abs() as u128);
            }
        }

        impl TypedKey for $signed {
            fn decode_key(reader: &mut KeyReader<'_>) -> Option<Self> {
                let (is_negative, magnitude) = reader.integer()?;
                let magnitude = <$unsigned>::try_from(magnitude).ok()?;
                if is_negative {
                    Self::checked_sub_unsigned(0, magnitude)
                } else {
                    Self::checked_add_unsigned(0, magnitude)
                }
            }
        }
    )*};
}

impl_integers!(u8, i8; u16, i16; u32, i32; u64, i64; u128, i128; usize, isize);

impl EncodeKey<bool> for bool {
    fn encode_key(&self, writer: &mut KeyWriter) {
        u8::from(*self).encode_key(writer);
    }
}

impl TypedKey for bool {
    fn decode_key(reader: &mut KeyReader<'_>) -> Option<bool> {
        match u8::decode_key(reader)? {
            0 => Some(false),
            1 => Some(true),
            _ => None,
        }
    }
}

impl EncodeKey<String> for str {
    fn encode_key(&self, writer: &mut KeyWriter) {
        writer.string(self);
    }
}

impl EncodeKey<String> for String {
    fn encode_key(&self, writer: &mut KeyWriter) {
        writer.string(self);
    }
}

impl TypedKey for String {
    fn decode_key(reader: &mut KeyReader<'_>) -> Option<String> {
        reader.string()
    }
}

impl EncodeKey<Vec<u8>> for [u8] {
    fn encode_key(&self, writer: &mut KeyWriter) {
        writer.bytes(self);
    }
}

impl EncodeKey<Vec<u8>> for Vec<u8> {
    fn encode_key(&self, writer: &mut KeyWriter) {
        writer.bytes(self);
    }
}

impl TypedKey for Vec<u8> {
    fn decode_key(reader: &mut KeyReader<'_>) -> Option<Vec<u8>> {
        reader.bytes()
    }
}

impl<const N: usize> EncodeKey<[u8; N]> for [u8; N] {
    fn encode_key(&self, writer: &mut KeyWriter) {
        writer.bytes(self);
    }
}

impl<const N: usize> TypedKey for [u8; N] {
    fn decode_key(reader: &mut KeyReader<'_>) -> Option<[u8; N]> {
        reader.bytes()?.try_into().ok()
    }
}

/// Implements the key traits for one tuple size. Each `$K` is an element of the key type, and `$Q`
/// is the type that stands for it. Each bracket lists the elements that a longer key adds.
macro_rules! impl_tuple {
    ($elements:tt $([$($rest:ident)+])*) => {
        impl_tuple!(@key $elements);
        $(impl_tuple!(@prefix $elements $($rest)+);)*
    };
    (@key ($($K:ident $Q:ident $index:tt),+)) => {
        impl<$($K, $Q: EncodeKey<$K>),+> EncodeKey<($($K,)+)> for ($($Q,)+) {
            fn encode_key(&self, writer: &mut KeyWriter) {
                writer.tuple(|writer| {
                    $(self.$index.encode_key(writer);)+
                });
            }
        }

        impl<$($K: TypedKey),+> TypedKey for ($($K,)+) {
            fn decode_key(reader: &mut KeyReader<'_>) -> Option<Self> {
                reader.tuple(|reader| Some(($($K::decode_key(reader)?,)+)))
            }
        }
    };
    (@prefix ($($K:ident $Q:ident $index:tt),+) $($rest:ident)+) => {
        impl<$($K, $Q: EncodeKey<$K>,)+ $($rest),+> KeyPrefix<($($K,)+ $($rest,)+)> for ($($Q,)+) {
            fn to_prefix_bytes(&self) -> Vec<u8> {
                EncodeKey::<($($K,)+)>::to_key_bytes(self)
            }
        }
    };
}

impl_tuple!((A QA 0) [B] [B C] [B C D] [B C D E] [B C D E F]);
impl_tuple!((A QA 0, B QB 1) [C] [C D] [C D E] [C D E F]);
impl_tuple!((A QA 0, B QB 1, C QC 2) [D] [D E] [D E F]);
impl_tuple!((A QA 0, B QB 1, C QC 2, D QD 3) [E] [E F]);
impl_tuple!((A QA 0, B QB 1, C QC 2, D QD 3, E QE 4) [F]);
impl_tuple!((A QA 0, B QB 1, C QC 2, D QD 3, E QE 4, F QF 5));
