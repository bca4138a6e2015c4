//! Keyspace handles, with byte keys or with typed keys. They are a thin layer over the engine: each
//! call adds the keyspace to the key and passes it on.

mod binding;
mod handle;
mod iter;
mod key;
mod typed;
mod typed_key;
mod typed_value;
mod writes;

pub use handle::KeyspaceHandle;
pub use iter::{FromPair, KeyspaceIter};
pub use key::{HandleKey, KeyRange, NoBound, UserKey};
pub use typed::TypedKeyspace;
pub use typed_key::{EncodeKey, KeyPrefix, TypedKey};
pub use typed_value::{CodecError, TypedValue};
pub use writes::Writable;
