//! `cert`: creates a self-signed certificate for trying out TLS.

use std::path::PathBuf;

use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair};

use super::user::write_secret;
use crate::cli::{ByteString, CliResult, CommandError, Output, Status, fields};
use crate::commands::args::CertArgs;
use crate::shell_command::ShellCommand;

/// Creates a private key and a self-signed certificate. Clients must be configured to trust the
/// certificate.
pub(crate) fn cert(options: &CertArgs, out: &mut Output) -> CliResult {
    let [certificate, key] = ["pem", "key"].map(|end| {
        let mut path = options.path.clone().into_os_string();
        path.push(format!(".{end}"));
        PathBuf::from(path)
    });
    if let Some(existing) = [&certificate, &key].into_iter().find(|path| path.exists()) {
        return Err(CommandError::Usage(format!("{} already exists", existing.display())));
    }

    let generate = || {
        let mut params = CertificateParams::new(options.names.clone())?;
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, "BeachDB test certificate");
        let pair = KeyPair::generate()?;
        Ok((params.self_signed(&pair)?.pem(), pair.serialize_pem()))
    };
    let (text, secret) =
        generate().map_err(|error: rcgen::Error| CommandError::Usage(error.to_string()))?;
    write_secret(&key, &secret)?;
    write_secret(&certificate, &text)?;

    if !out.is_json() {
        let serve = ShellCommand::new("beach --db shop serve").option("--tls-cert", &certificate);
        out.hint(format_args!("try: {}", serve.option("--tls-key", &key)));
        let client = ShellCommand::new("redis-cli -p 7379 --tls --cacert").path(&certificate);
        out.hint(format_args!("and: {client} ping"));
    }
    let certificate = ByteString::of(&certificate);
    let key = ByteString::of(&key);
    out.end(Status::Done, fields!(certificate: certificate, key: key))
}
