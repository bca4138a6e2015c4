//! Connection commands: authentication, database selection and `CLIENT`.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::*;
use crate::server::clients::auth::DEFAULT_USER;
use crate::server::clients::client::ReplyMode;
use crate::server::state::ClientInfo;

const HANDSHAKE: u32 = NO_SCRIPT | LOADING | STALE | FAST | NO_AUTH;

const CONNECTION: Family = Family { group: "connection", flags: 0, keys: NO_KEY };

/// The commands of this group.
#[rustfmt::skip]
pub(crate) const COMMANDS: &[Command] = &[
    CONNECTION.command(FAST, "ping", "[message]", ping, "Answers PONG, or the message"),
    CONNECTION.command(LOADING | STALE | FAST, "echo", "message", |call| call.reply.bulk(&call.args[1]).finish(), "Returns the message"),
    CONNECTION.command(HANDSHAKE, "hello", "[protover [AUTH username password] [SETNAME clientname]]", hello, "Chooses RESP2 or RESP3, and describes the server"),
    CONNECTION.command(HANDSHAKE, "auth", "[username] password", authenticate, "Authenticates the connection"),
    CONNECTION.command(LOADING | STALE | FAST, "select", "index", select, "Selects a database by its number"),
    CONNECTION.command(ORDERED | FAST, "keyspace", "name", choose_keyspace, "Selects a keyspace by name, as `beach --keyspace` does"),
    CONNECTION.command(READ | ORDERED, "keyspaces", "", list_keyspaces, "Returns the names of the default keyspace and of every keyspace that has been written to"),
    CONNECTION.command(HANDSHAKE | IMMEDIATE | LOCAL, "quit", "", quit, "Ends the connection"),
    CONNECTION.command(HANDSHAKE | IMMEDIATE | LOCAL, "reset", "", reset, "Resets the connection to its initial state"),
    Command::group_of("connection", "client", "What the server knows about its clients", &[
        CONNECTION.command(LOADING | STALE | NO_SCRIPT, "client|id", "", |call| call.reply.integer(call.session.id as i64).finish(), "Returns the number of this connection"),
        CONNECTION.command(LOADING | STALE | NO_SCRIPT, "client|getname", "", name, "Returns the name of this connection"),
        CONNECTION.command(LOADING | STALE | NO_SCRIPT, "client|setname", "connection-name", set_name, "Gives this connection a name"),
        CONNECTION.command(LOADING | STALE | NO_SCRIPT, "client|setinfo", "LIB-NAME libname | LIB-VER libver", set_library, "Says which library the client uses"),
        CONNECTION.command(LOADING | STALE | NO_SCRIPT, "client|info", "", info, "Describes this connection"),
        CONNECTION.command(ADMIN | LOADING | STALE | NO_SCRIPT, "client|list", "[TYPE type] [ID client-id [client-id ...]]", list, "Describes all connections"),
        CONNECTION.command(ADMIN | LOADING | STALE | NO_SCRIPT, "client|kill", "address-or-filter [value ...]", kill, "Ends connections: by ADDR, LADDR, ID, TYPE, USER, SKIPME"),
        CONNECTION.command(LOADING | STALE | NO_SCRIPT, "client|reply", "ON | OFF | SKIP", set_reply_mode, "Chooses which commands are answered"),
        CONNECTION.command(ADMIN | LOADING | STALE | NO_SCRIPT, "client|no-evict", "ON | OFF", set_no_evict, "Chooses whether this connection may never be closed for its memory use"),
        CONNECTION.command(LOADING | STALE | NO_SCRIPT, "client|no-touch", "ON | OFF", accept_switch, "Changes nothing: the server does not record when a key is read"),
        CONNECTION.command(LOADING | STALE, "client|help", "", help, "Lists these commands"),
    ]),
];

fn ping(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    match call.args.count() {
        1 => call.reply.simple("PONG").finish(),
        2 => call.reply.bulk(&call.args[1]).finish(),
        _ => refuse("ERR wrong number of arguments for 'ping' command"),
    }
}

fn hello(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let wants_resp3 = match call.args.get(1).map(parse_integer) {
        None => None,
        Some(Some(2)) => Some(false),
        Some(Some(3)) => Some(true),
        Some(Some(_)) => return refuse("NOPROTO unsupported protocol version"),
        Some(None) => return refuse("ERR Protocol version is not an integer or out of range"),
    };

    let mut name = None;
    let mut index = 2;
    while index < call.args.count() {
        let left = call.args.count() - index - 1;
        if call.args.is(index, "AUTH") && left >= 2 {
            check_password(call, Some(index + 1), index + 2)?;
            index += 2;
        } else if call.args.is(index, "SETNAME") && left >= 1 {
            name = Some(valid_name(call.arg(index + 1))?);
            index += 1;
        } else {
            return refuse(format!("ERR Syntax error in HELLO option '{}'", call.text(index)));
        }
        index += 1;
    }
    if call.server().requires_auth() && call.session.user.is_none() {
        return refuse(
            "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time",
        );
    }

    if let Some(name) = name {
        call.session.info.lock().name = name;
    }
    call.session.is_resp3 = wants_resp3.unwrap_or(call.session.is_resp3);

    let reply = &mut call.reply;
    reply.is_resp3 = call.session.is_resp3;
    reply.map(7);
    reply.bulk("server").bulk("redis");
    reply.bulk("version").bulk(REDIS_VERSION);
    reply.bulk("proto").integer(2 + i64::from(call.session.is_resp3));
    reply.bulk("id").integer(call.session.id as i64);
    reply.bulk("mode").bulk("standalone");
    reply.bulk("role").bulk("master");
    reply.bulk("modules").array(0).finish()
}

/// The Redis version whose commands are implemented. Some clients enable features based on it.
pub(crate) const REDIS_VERSION: &str = "7.0.15";

fn authenticate(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    match call.args.count() {
        2 if !call.server().requires_auth() => {
            return refuse(
                "ERR AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?",
            );
        }
        2 => check_password(call, None, 1)?,
        3 => check_password(call, Some(1), 2)?,
        _ => return refuse(SYNTAX_ERROR),
    }
    call.reply.ok().finish()
}

fn check_password(
    call: &mut CommandContext<'_, '_>,
    user: Option<usize>,
    password: usize,
) -> Result<(), RequestError> {
    let name = user.map_or(DEFAULT_USER.into(), |index| call.text(index));
    let server = call.server();
    let password = call.arg(password);

    let is_owner =
        name == DEFAULT_USER && (server.parameters.has_password() || !server.users.is_used());
    let found = if is_owner {
        // The user comes first, so that a reload cannot give the new user to the old password.
        let user = server.users.password_user();
        let is_right = !server.parameters.has_password() || server.parameters.is_password(password);
        is_right.then_some(user)
    } else if call.data.checks_passwords || !server.users.is_used() {
        server.users.authenticate(&name, password)
    } else {
        // The password hash is slow by design, so it must be computed on a login thread.
        let cached = server.users.authenticate_cached(&name, password);
        if cached.is_none() {
            return Err(RequestError::NeedsPasswordCheck);
        }
        cached
    };
    let Some(found) = found else {
        server.log.refused_login(&call.session.info.lock().address, &name);
        return refuse("WRONGPASS invalid username-password pair or user is disabled.");
    };

    call.session.info.lock().user = Some(Arc::clone(&found));
    // Now that the user is recorded in `info`, every later reload of the users file checks this
    // client. A reload between the password check and this point would have missed the client, so
    // check the user again.
    if !server.users.is_current(&found) {
        return refuse("WRONGPASS invalid username-password pair or user is disabled.");
    }
    call.session.user = Some(found);
    Ok(())
}

fn select(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    call.session.database = call.database_at(1)?;
    call.reply.ok().finish()
}

fn choose_keyspace(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let Ok(name) = str::from_utf8(call.arg(1)) else {
        return refuse("ERR the name of a keyspace must be valid UTF-8");
    };
    call.session.database = call.database_named(name)?;
    call.reply.ok().finish()
}

fn list_keyspaces(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let all = call.data.databases.names.iter().zip(&*call.data.databases.known);
    let names: Vec<_> = all.filter(|(_, known)| known.is_some()).map(|(name, _)| name).collect();
    call.reply.bulks(&names).finish()
}

fn quit(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    call.session.close_after_reply = true;
    call.reply.ok().finish()
}

fn reset(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    call.session.reset(call.data.server);
    call.reply.is_resp3 = false;
    call.reply.simple("RESET").finish()
}

/// The maximum size of a client name, library name or library version, in bytes.
const NAME_SIZE_MAX: usize = 1024;

fn valid_name(name: &[u8]) -> Result<String, RequestError> {
    if name.len() > NAME_SIZE_MAX {
        return refuse(format!("ERR Client names cannot have more than {NAME_SIZE_MAX} bytes."));
    }
    if !name.iter().all(|byte| byte.is_ascii_graphic()) {
        return refuse("ERR Client names cannot contain spaces, newlines or special characters.");
    }
    Ok(String::from_utf8_lossy(name).into_owned())
}

fn name(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let name = call.session.info.lock().name.clone();
    call.reply.bulk_or_null((!name.is_empty()).then_some(name)).finish()
}

fn set_name(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    call.session.info.lock().name = valid_name(call.arg(2))?;
    call.reply.ok().finish()
}

fn set_library(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let text = valid_name(call.arg(3))?;
    let info = &mut *call.session.info.lock();
    let fields = [("LIB-NAME", &mut info.driver), ("LIB-VER", &mut info.driver_version)];
    *call.choice(2, fields)? = text;
    call.reply.ok().finish()
}

/// Formats a client's line for `CLIENT LIST`, with the fields that Redis tools expect.
fn client_line(info: &ClientInfo, server: &ServerState) -> String {
    let now_ms = server.ticks_ms();
    let ClientInfo { id, address, local_address, name, driver, driver_version, .. } = info;
    let seconds = |since_ms: u64| now_ms.saturating_sub(since_ms) / 1000;
    let age = seconds(info.since_ms);
    let idle = seconds(info.active_ms);
    let db = server.databases.read().number_of(info.database);
    let flags = if info.is_monitor {
        "O"
    } else if info.queued.is_some() {
        "x"
    } else {
        "N"
    };
    let multi = info.queued.map_or(-1, |count| count as i64);
    let input = info.input_size;
    let output = info.output_size;
    let watch = info.watched;
    let command = info.command;
    let resp = info.protocol;
    let user = info.user.as_ref().map_or(DEFAULT_USER, |user| &user.name);

    format!(
        "id={id} addr={address} laddr={local_address} fd=0 name={name} age={age} idle={idle} flags={flags} db={db} sub=0 psub=0 ssub=0 multi={multi} watch={watch} qbuf={input} qbuf-free=0 argv-mem=0 multi-mem=0 rbs=0 rbp=0 obl={output} oll=0 omem=0 tot-mem={} events=r cmd={command} user={user} redir=-1 resp={resp} lib-name={driver} lib-ver={driver_version}\n",
        info.memory_size
    )
}

fn info(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let mut info = call.session.info.lock().clone();
    call.session.fill_info(&mut info);
    call.reply.text(&client_line(&info, call.data.server)).finish()
}

fn check_client_type(kind: &str) -> Result<(), RequestError> {
    let known = ["normal", "master", "replica", "slave", "pubsub"];
    if !known.iter().any(|it| kind.eq_ignore_ascii_case(it)) {
        return refuse(format!("ERR Unknown client type '{kind}'"));
    }
    Ok(())
}

fn list(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let mut ids = None;
    if call.args.is(2, "ID") && call.args.count() > 3 {
        let numbers = call.args.from(3).map(parse_integer).collect::<Option<Vec<_>>>();
        let Some(numbers) = numbers else { return refuse("ERR Invalid client ID") };
        ids = Some(numbers);
    } else if call.args.is(2, "TYPE") && call.args.count() == 4 {
        check_client_type(&call.text(3))?;
        if !call.args.is(3, "normal") {
            ids = Some(Vec::new());
        }
    } else if call.args.count() > 2 {
        return refuse(SYNTAX_ERROR);
    }

    let clients = call.server().clients.lock();
    let is_asked = |id: u64| ids.as_ref().is_none_or(|ids| ids.contains(&(id as i64)));
    let asked = clients.iter().filter(|(id, _)| is_asked(**id));
    let lines: String = asked.map(|(_, info)| client_line(&info.lock(), call.server())).collect();
    call.reply.text(&lines).finish()
}

/// A condition that a client must meet to be killed.
type ClientFilter = Box<dyn Fn(&ClientInfo) -> bool>;

/// Parses the arguments of `CLIENT KILL` in the form `filter value [filter value ...]`.
fn kill_filters(call: &CommandContext<'_, '_>) -> Result<Vec<ClientFilter>, RequestError> {
    if !call.args.count().is_multiple_of(2) {
        return refuse(SYNTAX_ERROR);
    }

    let mut filters: Vec<ClientFilter> = Vec::new();
    let mut skips_own = true;
    for index in (2..call.args.count()).step_by(2) {
        let value = call.text(index + 1).into_owned();
        if call.args.is(index, "ID") {
            let Some(id) = parse_integer(call.arg(index + 1)).filter(|id| *id > 0) else {
                return refuse("ERR client-id should be greater than 0");
            };
            filters.push(Box::new(move |info| info.id == id as u64));
        } else if call.args.is(index, "ADDR") {
            filters.push(Box::new(move |info| info.address == value));
        } else if call.args.is(index, "LADDR") {
            filters.push(Box::new(move |info| info.local_address == value));
        } else if call.args.is(index, "TYPE") {
            check_client_type(&value)?;
            filters.push(Box::new(move |_| value.eq_ignore_ascii_case("normal")));
        } else if call.args.is(index, "USER") {
            if value != DEFAULT_USER && call.server().users.named(&value).is_none() {
                return refuse(format!("ERR No such user '{value}'"));
            }
            filters.push(Box::new(move |info| {
                info.user.as_ref().map_or(DEFAULT_USER, |user| &user.name) == value
            }));
        } else if call.args.is(index, "SKIPME") {
            skips_own = call.choice(index + 1, [("yes", true), ("no", false)])?;
        } else {
            return refuse(SYNTAX_ERROR);
        }
    }

    if skips_own {
        let own = call.session.id;
        filters.push(Box::new(move |info| info.id != own));
    }
    Ok(filters)
}

fn kill(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    // The old form has only an address.
    let is_old_form = call.args.count() == 3;
    let filters: Vec<ClientFilter> = if is_old_form {
        let address = call.text(2).into_owned();
        vec![Box::new(move |info| info.address == address)]
    } else {
        kill_filters(call)?
    };

    let mut count = 0;
    for info in call.data.server.clients.lock().values() {
        let mut info = info.lock();
        if filters.iter().all(|filter| filter(&info)) {
            info.is_killed = true;
            count += 1;
        }
    }
    if count > 0 {
        call.server().has_killed_clients.store(true, Ordering::Release);
    }

    match (is_old_form, count) {
        (true, 0) => refuse("ERR No such client"),
        (true, _) => call.reply.ok().finish(),
        (false, count) => call.reply.integer(count).finish(),
    }
}

fn set_reply_mode(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let choices = [("ON", ReplyMode::All), ("OFF", ReplyMode::None), ("SKIP", ReplyMode::SkipNext)];
    call.session.reply_mode = call.choice(2, choices)?;
    call.reply.ok().finish()
}

fn set_no_evict(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    call.session.no_evict = call.switch(2)?;
    call.reply.ok().finish()
}

fn accept_switch(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    call.switch(2)?;
    call.reply.ok().finish()
}
