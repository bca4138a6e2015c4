//! Logs and manifests of other engines.
