//! Tables of other engines.
