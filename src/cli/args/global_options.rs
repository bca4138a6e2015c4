//! The global options that only some commands use, and the warning for one that has no effect.

use super::Common;
use crate::cli::{Decoder, ValueDecoder};

/// A global option that only some commands use. Its name is the option's id in clap.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, strum::VariantArray, strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub(crate) enum GlobalOption {
    Db,
    Keyspace,
    NoCreate,
    Wait,
    AllowStale,
    OldLogs,
    MergeOperator,
    MergeDelimiter,
    TrustComparator,
    Enc,
    Decode,
    DecodeKeys,
}

/// An option that was given, but has no effect.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct IgnoredOption {
    pub option: GlobalOption,
    /// The command or the circumstance, like `on flush`.
    context: String,
}

impl IgnoredOption {
    pub(crate) fn new(option: GlobalOption, context: impl Into<String>) -> IgnoredOption {
        IgnoredOption { option, context: context.into() }
    }
}

impl std::fmt::Display for IgnoredOption {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let name = <&str>::from(self.option).replace('_', "-");
        write!(f, "--{name} has no effect {}", self.context)
    }
}

impl Common {
    pub(crate) fn gives(&self, option: GlobalOption) -> bool {
        match option {
            GlobalOption::Enc => self.enc.is_some(),
            GlobalOption::Decode => self.decode.is_some(),
            GlobalOption::DecodeKeys => self.decode_keys.is_some(),
            _ => false,
        }
    }

    /// Returns the option through which `option` takes effect on keys. `--decode chromium`
    /// applies to keys too.
    pub(crate) fn for_keys(&self, option: GlobalOption) -> GlobalOption {
        let decodes_keys = self.decode == Some(Decoder::Value(ValueDecoder::Chromium));
        if option == GlobalOption::Decode && decodes_keys {
            GlobalOption::DecodeKeys
        } else {
            option
        }
    }
}
