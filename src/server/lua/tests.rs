//! Tests the libraries' limits. `tests/it/server/sameness` compares their results with Redis.

use std::sync::Arc;
use std::time::Duration;

use mlua::{Function, Lua};

use super::{Exhausted, ScriptBudget, install};
use crate::runtime::random::SplitMix64;
use crate::support::by_tier;

const MEMORY_MAX: usize = 8 << 20;

/// Runs `prepare`, then runs `script` with a budget of `time`. No hook is set, so only the
/// libraries can stop the script.
fn run(prepare: &str, script: &str, time: Duration) -> (String, Option<Exhausted>) {
    let lua = Lua::new();
    let budget = Arc::new(ScriptBudget::new(MEMORY_MAX));
    install(&lua, &budget).unwrap();
    lua.set_memory_limit(MEMORY_MAX).unwrap();
    budget.start(Duration::from_secs(600));
    lua.load(prepare).exec().unwrap();

    budget.start(time);
    let script = format!("return tostring(select(2, pcall(function() {script} end)))");
    (lua.load(script).set_name("=script").eval().unwrap(), budget.exhausted())
}

/// Defines a string of a million bytes, and a nested table with 4^15 paths through it.
const LARGE: &str = "s = ('a'):rep(1e3):rep(1e3) t = {} for _ = 1, 15 do t = {t, t, t, t} end";

/// The first script would run for years. Every script must detect that its time budget is
/// exhausted.
#[test]
fn what_takes_long_can_be_stopped() {
    for script in [
        "s:sub(1, 100):find(('a*'):rep(30) .. 'b')",
        "s:match('.-.-.-b')",
        "s:gmatch('(a*)%1%1b')()",
        "s:find('%bab')",
        "s:gsub('[' .. s .. ']', '')",
        "s:gsub('', '')",
        "s:gsub('a', type)",
        "cjson.encode(t)",
        "cmsgpack.pack(t)",
        "cjson.decode('1' .. s)",
        "cmsgpack.unpack('\\221' .. s)",
        "struct.size(s:sub(1, 9000):gsub('a', 'b'))",
    ] {
        assert_eq!(run(LARGE, script, Duration::ZERO).1, Some(Exhausted::Time), "{script}");
    }
}

/// Each script makes few strings from little input, but each string may have to be compared with
/// thousands of similar strings.
#[test]
fn creating_a_few_long_strings_checks_the_clock() {
    let prepare = "s = ('a'):rep(40) list = {s, s, s, s, s, s, s, s, s, s}
        json, packed, text = cjson.encode(list), cmsgpack.pack(list), s:rep(10)";
    for script in [
        "cjson.decode(json)",
        "cmsgpack.unpack(packed)",
        "struct.unpack(('c40'):rep(10), text)",
        "for _ in text:gmatch(s) do end",
    ] {
        assert_eq!(run(prepare, script, Duration::ZERO).1, Some(Exhausted::Time), "{script}");
    }
}

/// Partial results are charged to the memory limit, and those of nested calls add up.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn no_result_grows_beyond_the_limit_of_memory() {
    for script in [
        "s:gsub('a', s)",
        "t = {s, s, s} cjson.encode{t, t, t}",
        "t = {s, s, s} cmsgpack.pack(t, t, t)",
        "struct.pack('sssssssss', s, s, s, s, s, s, s, s, s)",
        "local function f() return (s .. 'b'):gsub('b', f) end f()",
        "cjson.decode('[' .. ('[],'):rep(3e5))",
        "for i = 1, 7000 do t[i] = s end math.max(unpack(t))",
    ] {
        let exhausted = run(LARGE, script, Duration::from_secs(600)).1;
        assert_eq!(exhausted, Some(Exhausted::Memory), "{script}");
    }
}

/// In stock Lua or in Redis, each of these scripts overflows the stack or an integer, or runs for
/// minutes.
#[test]
fn extreme_arguments_get_an_answer_at_once() {
    let powers: String = (0..30).map(|power| format!("[2^{power}] = 1, ")).collect();
    for (script, answer) in [
        ("return s:find(('a?'):rep(3e5))", "script:1: pattern too complex"),
        ("return #(''):rep(2^31 - 1)", "0"),
        ("return unpack({}, -2^31, 2^31 - 1)", "script:1: too many results to unpack"),
        ("table.insert({}, -2^31, 1)", "too many holes"),
        (&format!("table.remove({{{powers}}}, 1)"), "too many holes"),
        ("cjson.decode_max_depth(1e9) cjson.decode(('['):rep(1e6))", "too many nested"),
        ("cjson.encode_max_depth(1e9) t[1] = t cjson.encode(t)", "excessive nesting"),
        ("cmsgpack.unpack(('\\145'):rep(1e6))", "stack overflow"),
        ("local function f() return ('a'):gsub('a', f) end f()", "stack overflow"),
        ("t = {} for i = 1, 2e4 do t[i] = ('a'):gmatch('.') end return t[1]()", "a"),
    ] {
        let (found, exhausted) = run(LARGE, script, Duration::from_secs(600));
        assert!(found.contains(answer) && exhausted.is_none(), "{script}: {found}");
    }
}

/// Compares with Lua's own matcher on short random patterns, most of which are valid.
#[test]
fn patterns_match_as_in_lua() {
    let lua = Lua::new();
    let budget = Arc::new(ScriptBudget::new(MEMORY_MAX));
    let script = "local find, gsub = string.find, string.gsub
        local function shown(_, ...) return table.concat({...}, ',') end
        return function(s, p) return
            shown(pcall(find, s, p)) .. shown(pcall(gsub, s, p, '<%1>')),
            shown(pcall(string.find, s, p)) .. shown(pcall(string.gsub, s, p, '<%1>'))
        end";
    let both: Function = lua.load(script).eval().unwrap();
    install(&lua, &budget).unwrap();
    budget.start(Duration::from_secs(600));

    let mut random = SplitMix64::new(1);
    let mut text = |pieces: &str, count_max| -> String {
        let pieces: Vec<_> = pieces.split(' ').collect();
        let count = random.below(count_max);
        (0..count).map(|_| pieces[random.below(pieces.len() as u64) as usize]).collect()
    };
    let pieces = "a a b . . * * + - ? ( ) () (a*) (.-) (.) %1 %2 [ ] [^ [ab] ^ $ % %a %S %z %b() %f[a] %f \0";
    for _ in 0..by_tier(4000, 30_000) {
        let subject = text("a a a b b ( ) ] - ^ \x0b \0", 9);
        let pattern = text(pieces, 7);
        let (theirs, ours): (String, String) = both.call((&*subject, &*pattern)).unwrap();
        assert_eq!(ours, theirs, "{subject:?} {pattern:?}");
    }
}
