//! Random small scripts: calls, conversions, errors, patterns and libraries.

use std::sync::LazyLock;

use super::{CommandGenerator, Words};

/// Defines the Lua function `show`, which formats values exactly, without the lossy conversion to a
/// reply. It omits an internal field that Redis leaves in error tables.
const SHOW: &str = "local function show(...) local all = {} for i = 1, select('#', ...) do \
    local it = select(i, ...) \
    if type(it) == 'table' then \
        local parts = {} it.ignore_error_stats_update = nil \
        for k, v in pairs(it) do parts[#parts + 1] = show(k, v) end \
        table.sort(parts) all[i] = '{' .. table.concat(parts, ';') .. '}' \
    elseif type(it) == 'number' then all[i] = it ~= it and 'nan' or ('%.17g'):format(it) \
    elseif type(it) == 'string' then all[i] = '<' .. it .. '>' \
    else all[i] = type(it) == 'boolean' and tostring(it) or type(it) end \
    end return table.concat(all, ',') end\n";

/// The grammar rules in `scripts.txt`: each name with its alternative expansions.
static GRAMMAR: LazyLock<Vec<(&str, Vec<&str>)>> = LazyLock::new(|| {
    let lines = include_str!("scripts.txt").lines();
    let rules = lines.filter_map(|line| line.strip_suffix('|')?.split_once(" |"));
    rules.map(|(name, texts)| (name, texts.split('|').collect())).collect()
});

impl CommandGenerator {
    /// Generates a script, or occasionally an ordinary command.
    pub(super) fn script(&mut self) -> Words {
        if self.below(8) == 0 {
            return self.words();
        }
        let script = SHOW.to_owned() + &self.expanded("@program");
        let name = if self.below(10) == 0 { "EVAL_RO" } else { "EVAL" };
        let key_count = if self.below(50) == 0 { self.pick(&["0", "3", "-1", "x"]) } else { "1" };
        vec![name.into(), script.into(), key_count.into(), self.key().into(), self.value()]
    }

    fn expanded(&mut self, text: &str) -> String {
        let Some((before, rest)) = text.split_once('@') else { return text.to_owned() };
        let rule = GRAMMAR.iter().filter(|(name, _)| rest.starts_with(name));
        let (name, chosen) = match rule.max_by_key(|(name, _)| name.len()) {
            Some((name, texts)) => {
                let chosen = self.pick(texts);
                (*name, self.expanded(chosen))
            }
            None if rest.starts_with("newline") => ("newline", "\n".to_owned()),
            None => ("words", self.arguments()),
        };
        [before, &chosen, &self.expanded(rest.strip_prefix(name).expect("a rule"))].concat()
    }

    /// Generates a command as a list of Lua string literals. Its reply depends neither on the clock
    /// nor on the version of Redis.
    fn arguments(&mut self) -> String {
        let words = self.words();
        let varies =
            "TTL PTTL EXPIRETIME PEXPIRETIME KEYS BITCOUNT BITPOS GETEX OBJECT CONFIG CLIENT GT lt";
        if words.iter().any(|word| varies.split(' ').any(|it| it.as_bytes() == word)) {
            return self.arguments();
        }
        let letter = |byte: &u8| match byte {
            b'0'..=b'9' | b'a'..=b'z' | b'A'..=b'Z' => char::from(*byte).to_string(),
            _ => format!("\\{byte:03}"),
        };
        let literal = |word: &Vec<u8>| format!("'{}'", word.iter().map(letter).collect::<String>());
        words.iter().map(literal).collect::<Vec<_>>().join(", ")
    }
}

/// Whether a reply names an unknown command that a script called. Redis omits the name.
pub(super) fn names_unknown_command(reply: &[u8]) -> bool {
    String::from_utf8_lossy(reply).contains("called from script: '")
}

/// Strips the name of an unknown command, and the parts of a reply that differ in Valkey: the
/// script's hash in errors, the product name, and the string lengths that depend on them.
pub(super) fn without_names(reply: &[u8]) -> String {
    let mut text = reply.escape_ascii().to_string().replace("Lua redis lib command", "Command");
    while let Some((before, rest)) = text.split_once("called from script: \\'")
        && let Some((_, after)) = rest.split_once("\\'")
    {
        text = format!("{before}called from script{after}");
    }
    for name in [" Redis", " Valkey", " redis lib"] {
        text = text.replace(name, "");
    }
    let places = text.split(" script: ").map(|part| match part.get(40..) {
        Some(rest) if rest.starts_with(", on @") => &rest[2..],
        _ => part,
    });
    let text = places.collect::<Vec<_>>().join(" script: ");
    text.split("\\r\\n").filter(|line| !line.starts_with('$')).collect()
}
