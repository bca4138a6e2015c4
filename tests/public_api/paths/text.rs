//! Names the public paths in `beachdb::text`.

mod decoded {
    use beachdb::text::decoded::ValueDecoder;

    variants! { ValueDecoder:
        UintBe UintLe IntBe IntLe Time TimeLe Uuid Json Msgpack Chromium Text
    }
    members! { ValueDecoder: decode show }
}

mod encode {
    use beachdb::text::encode::{Encoding, decode_base64, is_text};

    variants! { Encoding: Escape Hex Base64 }
    members! { Encoding: decode encode encode_into }
}
