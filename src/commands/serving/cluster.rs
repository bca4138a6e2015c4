//! `cluster`: creates a cluster, shows and changes its members, and recovers a store when a majority is lost.

mod demo;

use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::Arc;

use crate::cli::{CliResult, CommandError, Output, Status, TextTable, fields, plural, size};
use crate::cluster::{ClusterStatus, MemberHealth, init_cluster, leave, split_address};
use crate::commands::args::{Args, ClusterArgs, ClusterVerb, parse_address};
use crate::server::cluster_client::{parse_status, status_from_leader};
use crate::server::{RespValue, privacy};
use crate::session::served::ServedStore;
use crate::session::{self, IfMissing, Opening};
use crate::shell_command::ShellCommand;
use crate::{Clock, Db, Options};

/// Runs a cluster command.
pub(crate) fn cluster(args: &Args, options: &ClusterArgs, out: &mut Output) -> CliResult {
    match options.verb {
        ClusterVerb::Demo(ref options) => demo::demo(options, out),
        ClusterVerb::Init { node } => init(args, node, out),
        ClusterVerb::Status { caught_up } => status(args, caught_up, out),
        ClusterVerb::Add => add(args, out),
        ClusterVerb::Promote { node } => change(args, "PROMOTE", node, out),
        ClusterVerb::Remove { node } => change(args, "REMOVE", node, out),
        ClusterVerb::Transfer { node } => change(args, "TRANSFER", node, out),
        ClusterVerb::Recover => recover(args, out),
    }
}

fn init(args: &Args, node: u64, out: &mut Output) -> CliResult {
    let dir = args.store.dir()?;
    // The cluster may get a login, so no other user may open its first files.
    if !args.store.no_create && session::awaits_creation(dir) && !dir.exists() {
        crate::vfs::expect_parent(dir)?;
        privacy::prepare_new_store(dir)?;
    }
    let db = open_member(args, IfMissing::Create, out)?;
    init_cluster(&db, dir, node)?;

    out.hint(format_args!(
        "{} is server {node} of a new cluster; start it with: {} serve --peer-listen ADDRESS",
        dir.display(),
        ShellCommand::beach(dir)
    ));
    out.end(Status::Done, fields!(node))
}

fn call_server(args: &Args, words: &[&str]) -> CliResult<RespValue> {
    let dir = args.store.dir()?;
    let no_server = || {
        let what =
            format!("no server has {} open; give the store of a running server", dir.display());
        CommandError::Usage(what)
    };
    ServedStore::connect(&args.store)?.ok_or_else(no_server)?.manage_cluster(words)
}

/// Opens the store of a member whose server does not run.
fn open_member(args: &Args, if_missing: IfMissing, out: &mut Output) -> CliResult<Db> {
    let set = |options: Options| options.clock(Clock::Written);
    let db = session::lock_and_open(&args.store, Opening::new(if_missing).with_options(&set))?;
    session::report_recovery(db.recovery(), args.store.dir()?, out);
    Ok(db)
}

fn fetch_status(args: &Args) -> CliResult<ClusterStatus> {
    let answer = call_server(args, &["RAFT", "STATUS"])?;
    let no_status = || {
        CommandError::trying("read the cluster status")(io::Error::other(
            "unexpected reply from the server",
        ))
    };
    parse_status(&answer).ok_or_else(no_status)
}

fn add(args: &Args, out: &mut Output) -> CliResult {
    let status = fetch_status(args)?;
    let node = status.free_number;
    let join = status.members.iter().find(|it| it.node == status.node).map(|it| &it.address);
    let not_ready = "this server has not caught up yet; give the store of another member";
    let join = join.ok_or_else(|| CommandError::Usage(not_ready.to_owned()))?;

    let listen = status.listen.unwrap_or(SocketAddr::from((Ipv4Addr::LOCALHOST, 7379)));
    let is_local = parse_address(join).is_ok_and(|it| it.ip().is_loopback());
    let [listen, peer_listen] = if is_local {
        // The members' ports often count up with their numbers. Continue that series, because a
        // member that is down has a port that only seems free.
        let distance = u16::try_from(node - status.node).unwrap_or(1);
        let peers = status.members.iter().filter_map(|it| split_address(&it.address));
        let peer_ports = peers.map(|(_, port)| port);
        let peer_port = next_free_port(peer_ports.max().unwrap_or(0).saturating_add(1), 0);
        let port = next_free_port(listen.port().saturating_add(distance), peer_port);
        let host = join.rsplit_once(':').map_or("127.0.0.1", |(host, _)| host);
        [SocketAddr::new(listen.ip(), port).to_string(), format!("{host}:{peer_port}")]
    } else {
        let is_specific = !listen.ip().is_loopback() && !listen.ip().is_unspecified();
        let listen =
            if is_specific { format!("HOST:{}", listen.port()) } else { listen.to_string() };
        let peer_port = split_address(join).map_or(7381, |(_, port)| port);
        [listen, format!("HOST:{peer_port}")]
    };

    let dir = args.store.dir()?.with_file_name(format!("n{node}"));
    let mut command = ShellCommand::beach(&dir)
        .arg("serve")
        .option("--node", node.to_string())
        .option("--listen", listen)
        .option("--peer-listen", peer_listen);
    for (option, value) in &status.shared_options {
        command = command.option(option, value);
    }
    let command = command.option("--join", join).to_string();

    out.line(&command)?;
    if !is_local {
        out.hint("run this command on the new server's machine, with its name or address for HOST, and with a certificate that is valid for it");
    }
    out.end(Status::Done, fields!(node, join, command))
}

/// Returns the first port from `first` on that is free on this machine, other than `taken`.
fn next_free_port(first: u16, taken: u16) -> u16 {
    let is_free =
        |port: &u16| *port != taken && TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok();
    (first..=u16::MAX).find(is_free).unwrap_or(0)
}

fn status(args: &Args, needs_caught_up: bool, out: &mut Output) -> CliResult {
    let local = fetch_status(args)?;
    let (is_good, status) = if !needs_caught_up {
        (local.leader.is_some(), local)
    } else if let Some(status) = status_from_leader(args.store.dir()?, &local) {
        (status.is_caught_up(), status)
    } else {
        out.hint("no leader responds, so the members' progress is unknown");
        (false, local)
    };

    let mut rows = TextTable::new("node\taddress\trole\thealth\tversion\tlast entry\tlast heard");
    for member in &status.members {
        let node = member.node;
        let address = &member.address;
        let role = if status.leader == Some(node) {
            "leads"
        } else if member.votes {
            "follows"
        } else {
            "catches up"
        };
        let is_asked = node == status.node;
        let last = member.last.or(is_asked.then_some(status.last));
        let last = last.map_or_else(|| "-".to_owned(), |last| last.to_string());
        let heard = member.silent_ms.map_or_else(|| "-".to_owned(), |ms| format!("{ms} ms ago"));
        let health = <&str>::from(member.health);
        let version = member.version.as_deref().unwrap_or("unknown");

        // A server that does not respond follows nobody. In JSON, its role still says whether it votes.
        let shown_role =
            if member.health == MemberHealth::Unreachable && status.leader != Some(node) {
                "-"
            } else {
                role
            };

        rows.row(format_args!(
            "{node}\t{address}\t{shown_role}\t{health}\t{version}\t{last}\t{heard}"
        ));
        out.report(fields!(
            "member",
            node,
            address,
            role,
            health,
            version: &member.version,
            last: member.last,
            silent_ms: member.silent_ms,
            impairments: &member.impairments,
            clock_ahead_ms: member.clock_ahead_ms,
        ))?;
    }
    out.table(&rows)?;

    for member in &status.members {
        for impairment in &member.impairments {
            out.line(format_args!(
                "server {} is unfit to lead: {}",
                member.node,
                impairment.description()
            ))?;
        }
    }
    let ClusterStatus { cluster, node, term, leader, last, committed, applied, .. } = status;
    let ClusterStatus { log_bytes, last_term, .. } = status;
    let end = last_term.map(|term| format!(", and ends with entry {last} of term {term}"));
    let end = end.unwrap_or_default();
    out.line(format_args!("the Raft log of server {node} takes {}{end}", size(log_bytes)))?;

    let lead = leader.map_or_else(|| "no leader".to_owned(), |it| format!("server {it} leads"));
    out.line(format_args!(
        "as seen by server {node}: {lead} in term {term}; {committed} of {last} entries committed, {applied} applied"
    ))?;
    let done = if is_good { Status::Done } else { Status::Negative };
    out.end(
        done,
        fields!(cluster, node, term, leader, last, last_term, committed, applied, log_bytes),
    )
}

fn change(args: &Args, what: &str, node: u64, out: &mut Output) -> CliResult {
    call_server(args, &["RAFT", what, &node.to_string()])?;
    out.end(Status::Done, fields!(node))
}

fn recover(args: &Args, out: &mut Output) -> CliResult {
    let dir = args.store.dir()?;
    let db = open_member(args, IfMissing::Fail, out)?;
    let entries = leave(Arc::new(db), dir)?;
    out.hint(format_args!(
        "applied {} that had not been applied yet; the store now belongs to no cluster: create a new cluster from it with: {} cluster init",
        plural(entries, "entry"),
        ShellCommand::beach(dir)
    ));
    out.hint("then start its server with the options that it had before, such as --listen, --users, --tls-cert, --tls-key and --peer-ca; the store does not record them");
    out.end(Status::Done, fields!(entries))
}
