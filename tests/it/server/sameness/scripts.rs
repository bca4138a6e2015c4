//! Random small scripts: calls, conversions, errors, patterns and libraries.

use super::{Talker, Words};

/// `show` describes values exactly, whatever replies would make of them.
const SHOW: &str = "local function show(...) local all = {} for i = 1, select('#', ...) do \
    local it = select(i, ...) \
    if type(it) == 'table' then \
        local parts = {} for k, v in pairs(it) do parts[#parts + 1] = show(k, v) end \
        table.sort(parts) all[i] = '{' .. table.concat(parts, ';') .. '}' \
    elseif type(it) == 'number' then all[i] = it ~= it and 'nan' or ('%.17g'):format(it) \
    elseif type(it) == 'string' then all[i] = '<' .. it .. '>' \
    else all[i] = type(it) == 'boolean' and tostring(it) or type(it) end \
    end return table.concat(all, ',') end\n";

/// Each `@name` is replaced by one of the texts of this name, between the bars, in which the same happens.
const GRAMMAR: &[(&str, &str)] = &[
    (
        "program",
        "@calls|@calls|@calls|return @reply|return @reply|@failure|@library|@library|@library|@library",
    ),
    (
        "calls",
        "@resp @step return @call|@resp @step @step return show(@call, @call)|@resp return {@call, @call}|@resp return show(pcall(function() return @call end))",
    ),
    ("resp", "|||redis.setresp(3)"),
    (
        "step",
        "|@call\n|redis.pcall(@words)\n|if @call then @call end |for i = 1, 3 do redis.pcall('incrby', 'n', i) end ",
    ),
    ("call", "redis.call(@words)|redis.pcall(@words)|redis.call(@words)|redis.pcall(@odd)"),
    (
        "odd",
        "|'nosuch'|'get'|'get', {}|'get', nil|'get', true|'set', KEYS[1], ARGV[1]|'get', KEYS[1]|'echo', @whole|'echo', 0.5|'incrby', 'n', @small|'multi'|'eval', 'return 1', 0|'ping'|'mget', 'a', 'none'",
    ),
    (
        "failure",
        "@step error(@error)|@step\nlocal t return t.x|return nosuch|nosuch = 1|return +|return show(pcall(error, @error))|return redis.error_reply(@line)|return redis.status_reply(@line)|return redis.sha1hex(@string)|return show(redis.error_reply(@line))|assert(false, @line)|return show(xpcall(function() @call end, function(e) return e end))|redis.setresp(4)|return show(KEYS, ARGV)",
    ),
    ("error", "@line|@line, 0|{err = @line}|redis.error_reply(@line)"),
    ("line", "'boom'|'MY own error'|'ERR it failed'|'-WRONGTYPE no'|'two\\r\\nlines'"),
    (
        "reply",
        "@plain|@plain|{@reply, @reply}|{@reply, nil, 1}|{}|{ok = @line}|{err = @line}|{ok = 1}|{double = @fraction}|{map = {a = @reply}}|{set = {a = true}}|{big_number = '123456789012345678901'}|{verbatim_string = {format = 'txt', string = @string}}|{1, a = 2}|type",
    ),
    ("plain", "nil|true|false|@whole|@fraction|@string|cjson.null"),
    ("small", "0|1|1|2|3|4|5|-1|-2|-4|8|31|33"),
    (
        "whole",
        "@small|127|128|255|256|-32|-33|-128|-129|65535|65536|-32769|2^31|-2^31|2^32|2^32 + 5|-2^31 - 1|99999999999999|1e14|2^53",
    ),
    ("fraction", "0.5|-1.5|2.5|3.25|-0.125|1024.75"),
    ("number", "@whole|@whole|@fraction|0.1|1 / 3|1e-5|1e15|1e100|2^63|-2^63|1 / 0|-1 / 0"),
    ("string", "''|'tide'|'12'|' 0x1f '|'a/b\\\\\"\\n\\0\\127\\255'|('x'):rep(@size)|'\u{1f3d6}'"),
    ("size", "15|16|31|32|255|256"),
    (
        "value",
        "@plain|@number|@number|@string|{}|{@value}|{@value, @value, @value}|{a = @value, b = @value}|{[@small] = @value, 1}|{[@fraction] = @value}|{[true] = 1}|{[12] = 1}|{('x'):rep(@size):byte(1, -1)}|type",
    ),
    ("library", "return show(pcall(function() return @use end))"),
    ("use", "@patterns|@patterns|@patterns|@cjson|@cjson|@cmsgpack|@struct|@bit|@tables"),
    (
        "patterns",
        "string.find(@subject, @pattern)|(@subject):find(@pattern, @small, @plain)|string.match(@subject, @pattern, @small)|string.gsub(@subject, @pattern, @replacement)|string.gsub(@subject, @pattern, @replacement, @small)|(function(f) return show(f()), show(f()), show(f()) end)(string.gmatch(@subject, @pattern))|string.find(@value, @plain)|string.rep(@plain, @small)",
    ),
    ("subject", "'@letters@letters@letters@letters'"),
    ("letters", "|a|a|ab|b|aab|12| |(a)|(|]|-|\\0|A_"),
    ("pattern", "'@item'|'@item@item'|'@item@item@item'|'^@item@item'|'@item@item$'"),
    (
        "item",
        "@class|@class|@class*|@class+|@class-|@class?|(@item)|(@item@item)|()|%1|%b()|%f[%w]|@mistake",
    ),
    ("class", "a|a|b|.|.|%a|%d|%s|%W|%p|%z|%u|%(|[ab]|[^a]|[a-c%d]|[]-]"),
    ("mistake", "(|)|[|[^|%|%b|%f|%0|*|^|$|\\0"),
    (
        "replacement",
        "'x'|'%0%0'|'<%1>'|'%2%%'|'%'|7|{a = 'A', b = false, [1] = 2, ab = {}}|show|string.upper|function() end|function() error({1}) end|true|setmetatable({}, {__index = function(_, k) return k .. k end})",
    ),
    (
        "cjson",
        "cjson.encode(@value)|cjson.decode(cjson.encode(@value))|cjson.decode([==[@json]==])|cjson.decode([==[@json]==])|cjson.decode(@plain)|(function(c) return show(c.@setting), c.encode(@value), c.decode([==[@json]==]) end)(cjson.new())|#cjson.encode(cjson.decode(('['):rep(999 + @small) .. (']'):rep(999 + @small)))",
    ),
    (
        "json",
        "@token|@token|[@json]|[@json, @json]|{\"a\":@json}|{ \"a\" : @json,\"b\":@json}|[]|{}|@json@junk|@junk@json|{\"a\"@junk|{@json",
    ),
    (
        "token",
        "true|false|null|0|-0|12|-1.5e3|1E400|0.1|01|+1|0x1F|1.|1e|-|-inf|NaN|Infinity|\"@escape@escape\"|\"@escape\"",
    ),
    (
        "escape",
        "|a|\u{e9}|\\n|\\/|\\\"|\\u00e9|\\u0000|\\ud83c\\udfd6|\\ud83c|\\udfd6|\\u12|\\x|\t",
    ),
    ("junk", ",|:|] |}|\"|x|nul|.5| |\\"),
    (
        "setting",
        "encode_sparse_array(true)|encode_sparse_array(@switch, @small, @small)|encode_max_depth(@small)|decode_max_depth(@small)|encode_number_precision(@small)|encode_invalid_numbers(@switch)|decode_invalid_numbers(@switch)|encode_keep_buffer(@switch)|encode_max_depth(1, 2)|encode()",
    ),
    ("switch", "nil|true|false|'on'|'off'|'null'|1"),
    (
        "cmsgpack",
        "cmsgpack.pack(@value, @value)|cmsgpack.unpack(cmsgpack.pack(@value, @value))|cmsgpack.unpack(@packed)|cmsgpack.unpack_one(@packed, @small)|cmsgpack.unpack_limit(@packed, @small, @small)|cmsgpack.pack()|(function(t) t[1] = t return cmsgpack.pack(t) end)({})",
    ),
    ("packed", "'@byte@byte@byte@byte@byte'|cmsgpack.pack(@value, @value):sub(1, @small)"),
    (
        "byte",
        "\\0|\\1|\\1|\\255|\\129|\\146|\\161|\\192|\\193|\\195|\\196|\\202|\\204|\\205|\\208|\\209|\\210|\\217|\\220|\\222",
    ),
    (
        "struct",
        "struct.pack('@format', @field, @field, @field)|struct.unpack('@format', '\\2@byte@byte@byte' .. ('@byte@byte\\0'):rep(@small))|struct.unpack('@format', ('@byte@byte'):rep(9), @small)|struct.size('@format')",
    ),
    ("format", "@order@option|@order@option@option|@order@option@order@option@option"),
    ("order", "||>|<|!|!2|>!4| "),
    ("option", "b|B|h|H|l|L|T|i|I|i3|I2|i16|i33|f|d|x|s|c|c0|c2|q|!3"),
    ("field", "@whole|@whole|@fraction|@string|nil"),
    (
        "bit",
        "bit.@unary(@bits)|bit.@binary(@bits, @bits)|bit.bxor(@bits, @bits, @bits)|bit.tohex(@bits, @small)|bit.@binary()",
    ),
    ("unary", "tobit|bnot|bswap|tohex"),
    ("binary", "band|bor|bxor|lshift|rshift|arshift|rol|ror"),
    ("bits", "@whole|@whole|@whole|@fraction|@plain"),
    (
        "tables",
        "unpack(@list, @small)|unpack(@list, @small, @small)|(function(t) return show(table.@change), t end)(@list)",
    ),
    ("list", "{}|{3, 1, 2}|{5, 4, 4, 9, 1}|{'b', 'a'}|nil"),
    (
        "change",
        "insert(t, 7)|insert(t, @small, 7)|insert(t, nil, 7)|insert(t, 1, 2, 3)|remove(t)|remove(t, @small)|remove(t, nil)|sort(t)|sort(t, function(a, b) return a > b end)|sort(t, rawequal)|sort(t, 1)|foreach(t, type)|foreachi(t, show)",
    ),
];

impl Talker {
    /// A script, or now and then another command.
    pub(super) fn script(&mut self) -> Words {
        if self.below(8) == 0 {
            return self.words();
        }
        let script = SHOW.to_owned() + &self.expanded("@program");
        let name = if self.below(10) == 0 { "EVAL_RO" } else { "EVAL" };
        let key_count = if self.below(50) == 0 { self.one(&["0", "3", "-1", "x"]) } else { "1" };
        vec![name.into(), script.into(), key_count.into(), self.key().into(), self.value()]
    }

    fn expanded(&mut self, text: &str) -> String {
        let Some((before, rest)) = text.split_once('@') else { return text.to_owned() };
        let rule = GRAMMAR.iter().filter(|(name, _)| rest.starts_with(name));
        let (name, chosen) = match rule.max_by_key(|(name, _)| name.len()) {
            Some((name, texts)) => {
                let chosen = self.one(&texts.split('|').collect::<Vec<_>>());
                (*name, self.expanded(chosen))
            }
            None => ("words", self.arguments()),
        };
        [before, &chosen, &self.expanded(rest.strip_prefix(name).expect("a rule"))].concat()
    }

    /// A command in Lua, whose reply depends neither on the clock nor on the version of Redis.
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
