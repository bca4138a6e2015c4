//! The Rust types that can be values of a [`TypedKeyspace`](crate::TypedKeyspace).

use super::typed_key::{EncodeKey, TypedKey};

/// Any error that encoding or decoding a [`TypedValue`] reports. `?` converts other errors to it.
pub type CodecError = Box<dyn std::error::Error + Send + Sync>;

/// A type that can be stored as a value.
///
/// Numbers and `bool` are stored as text, so `beach get` shows them and `increment` works on
/// integers. `String`, `Vec<u8>` and `[u8; N]` are stored unchanged, and `()` as an empty value. A
/// tuple of key types is stored in the encoding of keys. For a type of
/// your own, choose any format, for example JSON through serde:
///
/// ```
/// use beachdb::{CodecError, TypedValue};
///
/// #[derive(serde::Serialize, serde::Deserialize)]
/// struct User {
///     name: String,
/// }
///
/// impl TypedValue for User {
///     fn encode(&self) -> Result<Vec<u8>, CodecError> {
///         Ok(serde_json::to_vec(self)?)
///     }
///
///     fn decode(bytes: &[u8]) -> Result<User, CodecError> {
///         Ok(serde_json::from_slice(bytes)?)
///     }
/// }
/// ```
#[doc(alias("serde", "serialize", "codec"))]
pub trait TypedValue: Sized {
    /// Returns the bytes to store.
    ///
    /// # Errors
    /// The caller receives the error as [`Error::Codec`](crate::Error::Codec).
    fn encode(&self) -> Result<Vec<u8>, CodecError>;

    /// Reads a value from the stored bytes.
    ///
    /// # Errors
    /// The caller receives the error as [`Error::Codec`](crate::Error::Codec).
    fn decode(bytes: &[u8]) -> Result<Self, CodecError>;
}

macro_rules! impl_as_text {
    ($($type:ty),*) => {$(
        impl TypedValue for $type {
            fn encode(&self) -> Result<Vec<u8>, CodecError> {
                Ok(self.to_string().into_bytes())
            }

            fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
                Ok(str::from_utf8(bytes)?.parse()?)
            }
        }
    )*};
}

impl_as_text!(u8, u16, u32, u64, u128, usize, i8, i16, i32, i64, i128, isize);
impl_as_text!(f32, f64, bool, String);

impl TypedValue for Vec<u8> {
    fn encode(&self) -> Result<Vec<u8>, CodecError> {
        Ok(self.clone())
    }

    fn decode(bytes: &[u8]) -> Result<Vec<u8>, CodecError> {
        Ok(bytes.to_vec())
    }
}

impl TypedValue for () {
    fn encode(&self) -> Result<Vec<u8>, CodecError> {
        Ok(Vec::new())
    }

    fn decode(bytes: &[u8]) -> Result<(), CodecError> {
        if bytes.is_empty() { Ok(()) } else { Err("the value is not empty".into()) }
    }
}

impl<const N: usize> TypedValue for [u8; N] {
    fn encode(&self) -> Result<Vec<u8>, CodecError> {
        Ok(self.to_vec())
    }

    fn decode(bytes: &[u8]) -> Result<[u8; N], CodecError> {
        bytes.try_into().map_err(|_| format!("the value has {} bytes", bytes.len()).into())
    }
}

macro_rules! impl_tuples {
    ($(($($element:ident)+))*) => {$(
        impl<$($element: TypedKey),+> TypedValue for ($($element,)+) {
            fn encode(&self) -> Result<Vec<u8>, CodecError> {
                Ok(EncodeKey::<Self>::to_key_bytes(self))
            }

            fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
                Self::from_key_bytes(bytes).ok_or_else(|| "the value is not such a tuple".into())
            }
        }
    )*};
}

impl_tuples!((A) (A B) (A B C) (A B C D) (A B C D E) (A B C D E F));
