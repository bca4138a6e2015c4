//! `serve`: serves a store to Redis clients.

mod log;

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;

use crate::cli::exit::is_vacant;
use crate::cli::server_process::{spawn_signal_handler, stop_on_stdin_eof};
use crate::cli::{CliResult, CommandError, Output, ShutdownGuard, Status, fields, size};
use crate::cluster::{self, NodeOptions, NodeStart, PeerTls};
use crate::commands::args::{Args, LogFormat, ServeArgs, ServeDurability, ServePage, config};
use crate::server::{Server, ServerOptions, ServiceManager, TlsFiles, privacy, secret_files};
use crate::session::{self, IfMissing, Opening, Session};
use crate::vfs::os::OsVfs;
use crate::vfs::{Access, Vfs};
use crate::{Clock, Error, Listener, Options, Recovery};

impl ServeArgs {
    /// Whether clients on other machines can connect.
    fn is_public(&self) -> bool {
        [Some(self.listen), self.http].iter().flatten().any(|it| !it.ip().is_loopback())
    }

    /// Returns the options that every member of this server's cluster needs.
    fn shared_options(&self) -> Vec<(String, String)> {
        let files = [
            ("--users", &self.users),
            ("--password-file", &self.password_file),
            ("--tls-cert", &self.tls_cert),
            ("--tls-key", &self.tls_key),
            ("--peer-ca", &self.peer_ca),
        ];
        let files = files.into_iter().filter_map(|(option, file)| {
            Some((option, std::path::absolute(file.as_ref()?).ok()?.display().to_string()))
        });
        let mut options: Vec<_> = files.map(|(option, path)| (option.to_owned(), path)).collect();
        if let Some(timeout) = self.election_timeout {
            options.push(("--election-timeout".to_owned(), format!("{}ms", timeout.as_millis())));
        }
        options
    }
}

fn plaintext_warning(serve_args: &ServeArgs) -> Option<String> {
    let what = "passwords and data cross the network unencrypted; add --tls-cert and --tls-key";
    (serve_args.is_public() && serve_args.tls_cert.is_none()).then(|| what.to_owned())
}

/// Serves until a signal arrives, then finishes the accepted requests.
pub(crate) fn serve(
    args: &Args,
    serve_args: &ServeArgs,
    session: &Session,
    out: &mut Output,
) -> CliResult {
    let mut options = server_options(serve_args, session)?;
    let dir = args.store.dir()?;
    if options.cluster.is_none() && cluster::is_of_cluster(dir) {
        let what = format!(
            "{} belongs to a cluster; give --peer-listen with the address at which the other servers reach this server",
            dir.display()
        );
        return Err(CommandError::Usage(what));
    }
    if dir.join("lost+found").exists() && !dir.join("CURRENT").exists() {
        let store = dir.join("store");
        let detail = format!(
            "it is the root of a file system and contains lost+found; use a subdirectory, like --db {}",
            store.display()
        );
        return Err(Error::NoStore { path: dir.to_owned(), detail }.into());
    }

    let memory_warning = (serve_args.memory < Options::MEMORY_SIZE_MIN).then(|| {
        format!(
            "--memory is only {}, so the server would flush constantly and cache almost nothing; give at least {}M",
            size(serve_args.memory),
            Options::MEMORY_SIZE_MIN >> 20
        )
    });
    if let Some(warning) = serve_args.compression.warning() {
        out.warn(warning);
    }
    if serve_args.check_config {
        for what in memory_warning.into_iter().chain(plaintext_warning(serve_args)) {
            out.warn(what);
        }
        return check(args, &options, session, out);
    }

    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    {
        crate::runtime::heap::pin_mmap_threshold();
        crate::runtime::heap::save_address_space();
    }
    let log = serve_args.log.map(LogFormat::begin).transpose();
    let _log = log.map_err(CommandError::trying("start the log"))?;

    // Open the store.
    let listener = Arc::clone(&options.feed) as Arc<dyn Listener>;
    let clock = if options.cluster.is_some() { Clock::Written } else { Clock::System };
    let set = |mut store_options: Options| {
        // Only a budget other than the default caps a saved memtable size.
        if serve_args.memory != Options::default_memory_size() {
            store_options = store_options.memory_size(serve_args.memory);
        }
        serve_args.compression.apply(store_options.clock(clock)).listener(Arc::clone(&listener))
    };
    let creates_store = !args.store.no_create && session::awaits_creation(dir);
    if creates_store && let Some(node) = &options.cluster {
        // A server that may not start must not leave an empty store in the place of its lost one.
        cluster::check(None, dir, node)?;
    }
    if creates_store && options.requires_login() {
        crate::vfs::expect_parent(dir)?;
        privacy::prepare_new_store(dir)?;
    }
    let db =
        session::lock_and_open(&args.store, Opening::new(IfMissing::Create).with_options(&set))?;
    serve_args.compression.replace_saved(&db)?;
    match serve_args.log {
        Some(_) => log_recovery(db.recovery(), dir),
        None => session::report_recovery(db.recovery(), dir, out),
    }

    // The server would do this by itself, but could report it only in its log.
    if options.requires_login() && serve_args.log.is_none() {
        let dir = dir.canonicalize().map_err(CommandError::file("find", dir))?;
        for changed in privacy::protect(&dir, options.backup_dir.as_deref())? {
            out.hint(format_args!("removed the access of other users from {}", changed.display()));
        }
    }

    // Bind the addresses, and arrange for the server to be stopped.
    options.store = Some(set(args.store.options()));
    let election_timeout = serve_args.election_timeout.unwrap_or(cluster::ELECTION_TIMEOUT);
    let server = Server::bind_with_election_timeout(db, dir, &options, election_timeout)
        .map_err(|error| bind_error(serve_args, error))?;
    server.set_shared_options(serve_args.shared_options());
    // Standard input or a pipe cannot be read a second time.
    if let Some(file) =
        serve_args.password_file.as_ref().filter(|it| *it != Path::new("-") && it.is_file())
    {
        server.set_password_file(file);
    }
    let _shutdown = ShutdownGuard::begin();
    spawn_signal_handler(server.control()).map_err(CommandError::trying("wait for signals"))?;
    if serve_args.attended {
        stop_on_stdin_eof(server.control()).map_err(CommandError::trying("start a thread"))?;
    }

    let address = server.address();
    let (redis, web) = match options.tls {
        None => ("", "http"),
        Some(_) => (" --tls", "https"),
    };
    let http = server.http_address().map(|http| format!("{web}://{http}"));
    tracing::info!(%address, http, store = %dir.display(), "listening");

    let socket_warning = server.socket_error().map(|error| {
        format!(
            "could not create a socket in {} ({}): while the server runs, only its clients can write, not beach put, del and incr",
            dir.display(),
            error.kind()
        )
    });
    let backup_error = options.backup_dir.as_ref().and_then(|it| check_writable(it.as_ref()).err());
    let backup_warning = backup_error.map(|error| {
        format!("BACKUP will fail until this user may write to --backup-dir: {error}")
    });
    let warnings = [memory_warning, socket_warning, backup_warning].into_iter().flatten();
    for what in warnings.chain(plaintext_warning(serve_args)) {
        // With --log, standard error is reserved for the log.
        if serve_args.log.is_some() { tracing::warn!("{what}") } else { out.warn(what) }
    }

    if !out.is_json() {
        out.line(format_args!("listening on {address}"))?;
        if let Some(http) = &http {
            out.line(format_args!("listening on {http}"))?;
        }
        let host = match address.ip() {
            ip if ip.is_unspecified() || ip == Ipv4Addr::LOCALHOST => String::new(),
            ip => format!("-h {ip} "),
        };
        if serve_args.log.is_none() {
            let port = address.port();
            out.hint(format_args!("try: redis-cli {host}-p {port}{redis} set tide low"));
        }
    }
    out.report(fields!("listening", address: address.to_string(), http: http))?;
    out.flush_stdout()?;

    if let Err(error) = server.run() {
        tracing::error!(%error, "ended");
        return Err(error.into());
    }
    tracing::info!("ended");
    out.end(Status::Done, fields!(address: address.to_string()))
}

/// Logs a new store and dropped torn tails. The engine logs a network file system itself.
fn log_recovery(recovery: &Recovery, dir: &Path) {
    if recovery.created {
        tracing::info!(store = %dir.display(), "created a new store");
    }
    session::report_dropped(recovery, |text| tracing::warn!("{text}"));
}

/// Converts an error from starting the server. If an address is in use, the message names the
/// option that sets it.
fn bind_error(serve_args: &ServeArgs, error: Error) -> CommandError {
    let peers = serve_args.peer_listen.as_ref().map(|(address, _)| *address);
    if let Error::Io { path, source, .. } = &error
        && source.kind() == io::ErrorKind::AddrInUse
        && let Some(address) = path.to_str().and_then(|it| it.parse().ok())
    {
        let option = match Some(address) {
            it if it == peers => "--peer-listen",
            it if it == serve_args.http => "--http",
            _ => "--listen",
        };
        return address_in_use_error(option, address);
    }
    error.into()
}

/// Returns the error for an address that another program is listening on. `option` is the option
/// that sets the address.
pub(crate) fn address_in_use_error(option: &str, address: SocketAddr) -> CommandError {
    let other = SocketAddr::new(address.ip(), address.port().checked_add(100).unwrap_or(7400));
    let why = format!(
        "address already in use, perhaps by another beach; stop that program, or give another port, like {option} {other}"
    );
    CommandError::trying(format!("listen on {address}"))(io::Error::new(
        io::ErrorKind::AddrInUse,
        why,
    ))
}

/// The server's options, with the password read from its file.
fn server_options(serve_args: &ServeArgs, session: &Session) -> CliResult<ServerOptions> {
    if let Some(file) = &serve_args.password_file {
        secret_files::check_not_world_writable(file)?;
    }
    let read_password = |file| super::user::read_password(file, session);
    let password = serve_args.password_file.as_deref().map(read_password).transpose()?;
    if password.is_none() && serve_args.users.is_none() && serve_args.is_public() {
        let what = "other machines could change the store; give --password-file or --users, or listen on 127.0.0.1";
        return Err(CommandError::Usage(what.to_owned()));
    }
    if serve_args.page == ServePage::Write && serve_args.http.is_none() {
        return Err(CommandError::Usage("--page write needs --http".to_owned()));
    }

    let appendfsync = match serve_args.durability {
        ServeDurability::Sync => "always",
        ServeDurability::Second => "everysec",
        ServeDurability::None => "no",
    };
    let tls = serve_args.tls_cert.clone().zip(serve_args.tls_key.clone());
    let tls = tls.map(|(certificate, key)| TlsFiles { certificate, key });
    let cluster = serve_args
        .peer_listen
        .as_ref()
        .map(|(listen, name)| node_options(serve_args, *listen, name.as_deref(), tls.as_ref()));

    Ok(ServerOptions {
        backup_dir: serve_args.backup_dir.clone(),
        appendfsync,
        password,
        users: serve_args.users.clone(),
        http: serve_args.http,
        page_writes: serve_args.page == ServePage::Write,
        tls,
        service_manager: ServiceManager::from_env(),
        cluster: cluster.transpose()?,
        peer_ca: serve_args.peer_ca.clone(),
        ..ServerOptions::new(serve_args.listen)
    })
}

fn node_options(
    serve_args: &ServeArgs,
    listen: SocketAddr,
    name: Option<&str>,
    files: Option<&TlsFiles>,
) -> CliResult<NodeOptions> {
    let tls =
        files.zip(serve_args.peer_ca.as_deref()).map(|(files, trusted)| files.for_peers(trusted));
    if tls.is_none() && !listen.ip().is_loopback() {
        let what = "other machines could change the store through --peer-listen; add --tls-cert, --tls-key and --peer-ca";
        return Err(CommandError::Usage(what.to_owned()));
    }
    if tls.is_none() && (serve_args.password_file.is_some() || serve_args.users.is_some()) {
        let what = "--peer-listen would let anyone on this machine bypass the passwords; add --tls-cert, --tls-key and --peer-ca";
        return Err(CommandError::Usage(what.to_owned()));
    }
    if listen.ip().is_unspecified() && serve_args.peer_advertise.is_none() {
        let what = "--peer-listen must be an address at which the other servers can reach this one; to listen on all addresses, add --peer-advertise";
        return Err(CommandError::Usage(what.to_owned()));
    }

    let start = serve_args.join.clone().map_or(NodeStart::Again, NodeStart::Join);
    let tls = tls.transpose()?.map(PeerTls::new);
    let name = serve_args.peer_advertise.clone().or_else(|| name.map(str::to_owned));
    Ok(NodeOptions { number: serve_args.node, name, tls, ..NodeOptions::new(listen, start) })
}

/// Checks whether a server could start with these options, even while another one runs. Changes nothing.
fn check(args: &Args, options: &ServerOptions, session: &Session, out: &mut Output) -> CliResult {
    options.check()?;
    let dir = args.store.dir()?;
    let db = match session.native().read(out, |db| Ok(db.clone())) {
        Err(CommandError::Engine(Error::NoStore { .. }))
            if is_vacant(dir) && !args.store.no_create =>
        {
            None
        }
        opened => Some(opened?),
    };
    if let Some(options) = &options.cluster {
        cluster::check(db.as_ref(), dir, options)?;
    }

    if let Some(backup_dir) = &options.backup_dir {
        check_writable(Path::new(backup_dir))?;
    }
    check_writable(dir)?;
    if options.requires_login() {
        privacy::check_protectable(dir)?;
    }
    if let Some(db) = &db {
        check_files(dir)?;
        // A full disk is only a warning: after a clean shutdown the server still starts on most
        // file systems, and root can use reserved space.
        if db.disk_space().is_some_and(|(free, _)| free < 1 << 20) {
            out.warn("the disk is full: a server cannot accept writes, or restart after a crash");
        }
    }

    let options = config::effective(&args.words);
    // The output is a valid file for --config.
    out.line("# config is good")?;
    for option in &options {
        out.line(option)?;
    }
    out.end(Status::Done, fields!(options: options))
}

/// Checks that this user can create files in a directory. A missing directory would be created, so
/// its parent must be writable.
fn check_writable(dir: &Path) -> CliResult<()> {
    crate::vfs::expect_parent(dir)?;
    let absolute = std::path::absolute(dir).map_err(CommandError::file("find", dir))?;
    Ok(OsVfs::check_writable(absolute.ancestors().find(|it| it.exists()).unwrap_or(&absolute))?)
}

/// Checks that this user can open the files that a server writes to, since another user may have
/// created them. Opening them changes nothing.
fn check_files(dir: &Path) -> CliResult<()> {
    let view = session::view(dir)?;
    let wals = view.wals.iter().filter(|wal| wal.is_live).map(|wal| &wal.file);
    let files = view.manifest.iter().chain(wals).map(|file| file.path().to_owned());
    for path in files.chain([dir.join("LOCK")]) {
        match OsVfs.open(&path, Access::ReadWrite) {
            // A running server may have just removed the file, so a missing file is not an error.
            Err(error) if !error.is_not_found() => return Err(error.into()),
            _ => {}
        }
    }
    Ok(())
}
