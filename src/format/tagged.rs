//! Declares the tagged fields of edits and SSTables: the tag, the name and the content of each.
//!
//! A tag's constant can be declared only together with its name, so the dumps can explain every
//! field that the encoders write.

/// A field that consists of a tag, a length and its content.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TaggedField {
    pub(crate) tag: u8,
    /// The name in dumps and in error messages.
    pub(crate) name: &'static str,
    pub(crate) content: Content,
}

impl TaggedField {
    pub(crate) fn find(fields: &[TaggedField], tag: u8) -> Option<&TaggedField> {
        fields.iter().find(|field| field.tag == tag)
    }
}

/// The content of a tagged field.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Content {
    /// A single value, which has the name of the field.
    One(Encoding),
    /// Several parts, in this order.
    Parts(&'static [Part]),
}

/// A part of a field's content.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Part {
    /// A value and its name.
    Value(&'static str, Encoding),
    /// Items that fill the rest of the content: the name of an item, and its values.
    List(&'static str, &'static [(&'static str, Encoding)]),
    /// Tagged fields that fill the rest of the content.
    Fields(&'static [TaggedField]),
}

/// The encoding and the meaning of a value.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Encoding {
    /// A varint.
    Number,
    /// A varint that is an offset in a file.
    Offset,
    /// A varint of milliseconds since 1970. All ones mean never.
    Time,
    /// A varint that is the difference of two times in milliseconds, modulo 2^64.
    TimeDifference,
    /// A little-endian number of this many bytes.
    Fixed(usize),
    /// An offset in a file, in eight bytes.
    FixedOffset,
    /// The id of a file or a store, in eight bytes.
    Id,
    /// A varint of bits that were taken from ids.
    IdBits,
    /// A user key with its length in front.
    SizedKey,
    /// A user key and its trailer, which fill the rest of the content.
    InternalKey,
    /// Text that fills the rest of the content.
    Text,
    /// A code that fills the rest of the content. The function returns its meaning, if it has one.
    Code(fn(&[u8]) -> Option<String>),
}

/// Declares a constant for each tag, and a table of the fields.
macro_rules! tagged_fields {
    (
        $(#[$attribute:meta])*
        const $table:ident;
        $($constant:ident = $tag:literal, $name:literal, $content:expr;)*
    ) => {
        $(pub(super) const $constant: u8 = $tag;)*

        $(#[$attribute])*
        pub(crate) const $table: &[$crate::format::tagged::TaggedField] = &[
            $($crate::format::tagged::TaggedField { tag: $tag, name: $name, content: $content }),*
        ];
    };
}
pub(super) use tagged_fields;
