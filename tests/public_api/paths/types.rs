//! Names the public paths in `beachdb::types`.

use beachdb::types::{FileId, FileNumber, Level, SeqNo, StoreId, ValueKind, utc};

values! { FileId, FileNumber, Level, SeqNo, StoreId }
same! { FileId = beachdb::FileId }
same! { FileNumber = beachdb::FileNumber }
same! { Level = beachdb::Level }
same! { SeqNo = beachdb::SeqNo }
same! { StoreId = beachdb::StoreId }
same! { ValueKind = beachdb::ValueKind }
variants! { ValueKind: Delete Put DeleteRange PutWith }
