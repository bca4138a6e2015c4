//! Writes validated tokens as JSON, without building a tree.
//!
//! An object that occurs again is written again. A few bytes can describe an exponential number of
//! such copies, so repeated output has a budget. A cycle, or a copy that exceeds the budget, becomes
//! a JSON Pointer to the first occurrence.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};
use std::ops::Range;

use serde::Serialize;
use serde_json::{Value, json};

use super::blink::{self, HostObject};
use super::token::{Container, Primitive, Token, Tokens, View};
use super::{BlobInfo, Deserialized};
use crate::inspect::utc;

/// A container that is nested more deeply than this becomes a placeholder.
const DEPTH_MAX: usize = 100;

/// Each budget has this many bytes, plus [`BUDGET_PER_BYTE`] for each byte of input.
const BUDGET_MIN: usize = 64 << 10;
const BUDGET_PER_BYTE: usize = 16;

/// A `BigInt` of more bytes is written in hexadecimal, because decimal takes quadratic time.
const DECIMAL_SIZE_MAX: usize = 1024;

/// Returns `None` if a reference or a view points at something that does not exist.
pub(super) fn write<'a>(tokens: Tokens<'a>, blobs: &'a [BlobInfo]) -> Option<Deserialized> {
    let budget = tokens.rest.len().saturating_mul(BUDGET_PER_BYTE).saturating_add(BUDGET_MIN);
    let mut writer = Writer {
        tokens,
        blobs,
        json: Vec::new(),
        is_complete: true,
        path: Vec::new(),
        deepest: 0,
        object_count: 0,
        shared: HashMap::new(),
        arrays_with_names: HashSet::new(),
        written_blobs: HashSet::new(),
        copy_budget: Budget(budget),
        reference_budget: Budget(budget),
    };

    writer.look_ahead();
    let root = writer.tokens.next()?;
    writer.value(root, 0)?;
    Some(Deserialized {
        json: String::from_utf8(writer.json).ok()?,
        is_complete: writer.is_complete,
    })
}

/// Converts a number. As in `JSON.stringify`, `NaN` and the infinities become `null`.
pub(crate) fn number(number: f64) -> Value {
    let whole = number as i64;
    if whole as f64 == number && whole != i64::MAX { whole.into() } else { number.into() }
}

/// Converts a date to text. A date before 1970 stays a number of milliseconds.
pub(crate) fn date(ms: f64) -> Value {
    if ms >= 0.0 { utc(ms as u64).into() } else { ms.into() }
}

/// Returns the placeholder for data that could not be decoded.
pub(crate) fn undecoded(reason: &str) -> Value {
    json!({"$type": "Undecoded", "reason": reason})
}

struct Writer<'a> {
    tokens: Tokens<'a>,
    blobs: &'a [BlobInfo],
    json: Vec<u8>,
    is_complete: bool,
    /// The location of the current value.
    path: Vec<Step<'a>>,
    /// The greatest depth that the current object has reached.
    deepest: usize,
    object_count: u64,
    /// The objects that some reference points at, by their number.
    shared: HashMap<u64, Shared<'a>>,
    /// The dense arrays with named properties, each identified by the size of the remaining input.
    arrays_with_names: HashSet<usize>,
    written_blobs: HashSet<u64>,
    /// Pays for copies, which a pointer can replace without loss.
    copy_budget: Budget,
    /// Pays for pointers, and for further uses of a buffer or blob.
    reference_budget: Budget,
}

enum Step<'a> {
    Index(u64),
    Name(Cow<'a, str>),
}

#[derive(Default)]
struct Shared<'a> {
    pointer: Option<String>,
    /// The place of a finished object in the output, and its number of levels.
    written: Option<(Range<usize>, usize)>,
    buffer: Option<&'a [u8]>,
}

/// A number of bytes that may still be written.
struct Budget(usize);

impl Budget {
    fn spend(&mut self, size: usize) -> bool {
        if size > self.0 {
            return false;
        }
        self.0 -= size;
        true
    }
}

impl<'a> Writer<'a> {
    /// Finds the shared objects and the arrays with named properties.
    fn look_ahead(&mut self) {
        let mut tokens = self.tokens;
        let mut arrays = Vec::new();
        while let Some(token) = tokens.next() {
            match token {
                Token::Reference(id, _) => _ = self.shared.insert(id, Shared::default()),
                Token::Begin(Container::DenseArray(_)) => arrays.push(tokens.rest.len()),
                Token::End(Container::DenseArray(length), count) => {
                    if let Some(array) = arrays.pop()
                        && count > length
                    {
                        self.arrays_with_names.insert(array);
                    }
                }
                _ => {}
            }
        }
        // An array whose end was lost after an unknown value may have had names too.
        self.arrays_with_names.extend(arrays);
    }

    fn value(&mut self, token: Token<'a>, depth: usize) -> Option<()> {
        match token {
            Token::Primitive(primitive) => return self.primitive(primitive),
            Token::Reference(id, None) => return self.reference(id, depth),
            Token::Begin(_) | Token::Error { .. } if depth >= DEPTH_MAX => {
                self.skip_container(&token);
                return self.placeholder("nested too deeply");
            }
            Token::Buffer(bytes, view) => self.register_buffer(bytes, view),
            _ => {}
        }

        let id = self.object_count;
        let start = self.json.len();
        self.object_count += 1;
        if let Some(shared) = self.shared.get_mut(&id) {
            shared.pointer = pointer(&self.path, &mut self.reference_budget);
        }

        let deepest_outside = std::mem::replace(&mut self.deepest, depth + 1);
        self.object(token, depth + 1)?;
        if let Some(shared) = self.shared.get_mut(&id) {
            shared.written = Some((start..self.json.len(), self.deepest - depth));
        }
        self.deepest = self.deepest.max(deepest_outside);
        Some(())
    }

    /// Keeps a shared buffer for later views. A buffer is numbered before its first view.
    fn register_buffer(&mut self, bytes: &'a [u8], view: Option<View>) {
        if let Some(shared) = self.shared.get_mut(&self.object_count) {
            shared.buffer = Some(bytes);
        }
        self.object_count += u64::from(view.is_some());
    }

    fn object(&mut self, token: Token<'a>, depth: usize) -> Option<()> {
        match token {
            Token::Boxed(primitive) => self.primitive(primitive),
            Token::Date(ms) => self.put(&date(ms)),
            Token::RegExp { source, flags } => self.put(&regexp(&source.decode(), flags)),
            Token::Buffer(bytes, None) => self.put(&hex::encode(bytes)),
            Token::Buffer(bytes, Some(view)) => self.put(&hex::encode(view.slice(bytes)?)),
            Token::Reference(id, Some(view)) => {
                self.repeat_bytes(view.slice(self.shared.get(&id)?.buffer?)?)
            }
            Token::Host(object) => self.host_object(object),
            Token::Unknown(tag) => {
                let is_rest_lost = self.tokens.rest.is_empty() && !self.path.is_empty();
                let extent = if is_rest_lost { " and everything after it" } else { "" };
                self.placeholder(&format!("unknown type 0x{}{extent}", hex::encode(tag)))
            }
            Token::Begin(Container::DenseArray(length))
                if self.arrays_with_names.contains(&self.tokens.rest.len()) =>
            {
                self.properties(length, depth)
            }
            Token::Begin(Container::DenseArray(_) | Container::Set) => self
                .members(*b"[]", |this, index, token| this.child(Step::Index(index), token, depth)),
            Token::Begin(Container::Map) => {
                self.members(*b"[]", |this, index, key| this.map_entry(index, key, depth))
            }
            Token::Begin(_) => self.properties(0, depth),
            Token::Error { name, message, stack } => {
                self.json.extend(br#"{"$type":"Error""#);
                self.text_field("name", name)?;
                self.text_field("message", &message.map(|text| text.decode()).unwrap_or_default())?;
                if let Some(stack) = stack {
                    self.text_field("stack", &stack.decode())?;
                }
                self.finish_error(depth)
            }
            Token::Primitive(_) | Token::Reference(_, None) | Token::End(..) => None,
        }
    }

    fn primitive(&mut self, primitive: Primitive<'_>) -> Option<()> {
        match primitive {
            Primitive::Null => self.put(&Value::Null),
            Primitive::Boolean(value) => self.put(&Value::Bool(value)),
            Primitive::Number(value) => self.put(&number(value)),
            Primitive::Text(text) => self.put(&text.decode()),
            Primitive::BigInt { is_negative, magnitude } => {
                let sign = if is_negative { "-" } else { "" };
                self.put(
                    &json!({"$type": "BigInt", "value": format!("{sign}{}", digits(magnitude))}),
                )
            }
        }
    }

    /// Returns the next token, or `None` at the end of the current container.
    fn next_member(&mut self) -> Option<Token<'a>> {
        self.tokens.next().filter(|token| !matches!(token, Token::End(..)))
    }

    /// Writes the brackets and commas of a container, and calls `write` for each member.
    fn members(
        &mut self,
        [open, close]: [u8; 2],
        write: impl Fn(&mut Self, u64, Token<'a>) -> Option<()>,
    ) -> Option<()> {
        self.json.push(open);
        for index in 0.. {
            let Some(token) = self.next_member() else { break };
            if index > 0 {
                self.json.push(b',');
            }
            write(self, index, token)?;
        }
        self.json.push(close);
        Some(())
    }

    /// Writes a JSON object. The first `element_count` values are named after their index.
    fn properties(&mut self, element_count: u64, depth: usize) -> Option<()> {
        self.members(*b"{}", |this, index, token| {
            let (name, value) = match token {
                _ if index < element_count => (index.to_string().into(), token),
                Token::Primitive(Primitive::Text(name)) => (name.decode(), this.tokens.next()?),
                Token::Primitive(Primitive::Number(name)) => {
                    (number(name).to_string().into(), this.tokens.next()?)
                }
                _ => return None,
            };
            this.put(&name)?;
            this.json.push(b':');
            this.child(Step::Name(name), value, depth)
        })
    }

    fn map_entry(&mut self, index: u64, key: Token<'a>, depth: usize) -> Option<()> {
        self.path.push(Step::Index(index));
        self.json.push(b'[');
        self.child(Step::Index(0), key, depth)?;
        if let Some(value) = self.tokens.next() {
            self.json.push(b',');
            self.child(Step::Index(1), value, depth)?;
        }
        self.json.push(b']');
        self.path.pop()?;
        Some(())
    }

    fn finish_error(&mut self, depth: usize) -> Option<()> {
        if let Some(cause) = self.next_member() {
            self.json.extend(br#","cause":"#);
            self.child(Step::Name("cause".into()), cause, depth)?;
            while let Some(Token::Boxed(Primitive::Text(stack))) = self.next_member() {
                self.text_field("stack", &stack.decode())?;
            }
        }
        self.json.push(b'}');
        Some(())
    }

    fn child(&mut self, step: Step<'a>, token: Token<'a>, depth: usize) -> Option<()> {
        self.path.push(step);
        self.value(token, depth)?;
        self.path.pop()?;
        Some(())
    }

    /// Skips a container, but numbers its objects so that later references stay correct.
    fn skip_container(&mut self, begin: &Token<'_>) {
        struct Open {
            is_error: bool,
            has_member: bool,
        }

        let is_error = matches!(begin, Token::Error { .. });
        let mut open = vec![Open { is_error, has_member: false }];
        self.object_count += 1;
        while let Some(innermost) = open.last_mut()
            && let Some(token) = self.tokens.next()
        {
            // A member that follows an error's cause is its stack, which V8 does not number.
            let is_stack = innermost.is_error && innermost.has_member;
            innermost.has_member = true;

            match token {
                Token::Begin(_) => open.push(Open { is_error: false, has_member: false }),
                Token::Error { .. } => open.push(Open { is_error: true, has_member: false }),
                Token::End(..) => _ = open.pop(),
                Token::Buffer(bytes, view) => self.register_buffer(bytes, view),
                _ => {}
            }
            let is_object =
                !matches!(token, Token::Primitive(_) | Token::Reference(_, None) | Token::End(..));
            self.object_count += u64::from(is_object && !is_stack);
        }
    }

    fn reference(&mut self, id: u64, depth: usize) -> Option<()> {
        if id >= self.object_count {
            return None;
        }
        match self.shared.get(&id)? {
            Shared { written: Some((range, levels)), .. }
                if depth + levels <= DEPTH_MAX && self.copy_budget.spend(range.len()) =>
            {
                self.deepest = self.deepest.max(depth + levels);
                self.json.extend_from_within(range.clone());
                Some(())
            }
            Shared { pointer: Some(pointer), .. } if self.reference_budget.spend(pointer.len()) => {
                self.put(&json!({"$type": "Reference", "path": pointer}))
            }
            Shared { buffer: Some(bytes), .. } => self.repeat_bytes(bytes),
            _ => self.placeholder("repeated object"),
        }
    }

    fn repeat_bytes(&mut self, bytes: &[u8]) -> Option<()> {
        if self.reference_budget.spend(2 * bytes.len()) {
            self.put(&hex::encode(bytes))
        } else {
            self.placeholder("repeated object")
        }
    }

    fn host_object(&mut self, object: HostObject<'_>) -> Option<()> {
        match object {
            HostObject::Blob(type_name, index) => self.blob(type_name, index),
            HostObject::FileList(indexes) => {
                self.json.push(b'[');
                for (position, index) in indexes.into_iter().enumerate() {
                    if position > 0 {
                        self.json.push(b',');
                    }
                    self.blob("File", index)?;
                }
                self.json.push(b']');
                Some(())
            }
            HostObject::Plain(object) => self.put(&object),
            HostObject::WithData(mut object, data) => {
                object["data"] = hex::encode(data).into();
                self.put(&object)
            }
            HostObject::Unknown => None,
        }
    }

    fn blob(&mut self, type_name: &str, index: u64) -> Option<()> {
        let is_repeated = !self.written_blobs.insert(index);
        let start = self.json.len();
        if is_repeated && self.reference_budget.0 == 0 {
            return self.placeholder("repeated object");
        }
        self.put(&blink::blob(type_name, index, self.blobs))?;
        if is_repeated {
            self.reference_budget.0 =
                self.reference_budget.0.saturating_sub(self.json.len() - start);
        }
        Some(())
    }

    fn placeholder(&mut self, reason: &str) -> Option<()> {
        self.is_complete = false;
        self.put(&undecoded(reason))
    }

    fn text_field(&mut self, name: &str, text: &str) -> Option<()> {
        self.json.extend(format!(",\"{name}\":").bytes());
        self.put(&text)
    }

    fn put(&mut self, value: &impl Serialize) -> Option<()> {
        serde_json::to_writer(&mut self.json, value).ok()
    }
}

/// Formats a path as a JSON Pointer (RFC 6901), unless that exceeds the budget.
fn pointer(path: &[Step<'_>], budget: &mut Budget) -> Option<String> {
    let mut pointer = String::new();
    for step in path {
        match step {
            Step::Index(index) => {
                let text = format!("/{index}");
                if !budget.spend(text.len()) {
                    return None;
                }
                pointer += &text;
            }
            Step::Name(name) => {
                if !budget.spend(name.len() + 1) {
                    return None;
                }
                pointer.push('/');
                pointer += &name.replace('~', "~0").replace('/', "~1");
            }
        }
    }
    Some(pointer)
}

fn regexp(source: &str, bits: u64) -> Value {
    // JavaScript lists the flags in alphabetical order, which is not the order of their bits.
    let is_set = |letter: &char| "gimyusldv".find(*letter).is_some_and(|bit| bits >> bit & 1 == 1);
    let flags: String = "dgilmsuvy".chars().filter(is_set).collect();
    json!({"$type": "RegExp", "source": source, "flags": flags})
}

/// Formats a little-endian unsigned integer of any size.
fn digits(magnitude: &[u8]) -> String {
    const BASE: u64 = 10_u64.pow(16);
    let big_endian = magnitude.iter().rev().copied();
    if magnitude.len() > DECIMAL_SIZE_MAX {
        return format!("0x{}", hex::encode(big_endian.collect::<Vec<_>>()));
    }

    // Each group holds 16 decimal digits, and the lowest group comes first.
    let mut groups = Vec::new();
    for byte in big_endian {
        let mut carry = u64::from(byte);
        for group in &mut groups {
            let sum = *group * 256 + carry;
            *group = sum % BASE;
            carry = sum / BASE;
        }
        if carry > 0 {
            groups.push(carry);
        }
    }

    let mut text = groups.pop().unwrap_or(0).to_string();
    for group in groups.iter().rev() {
        text += &format!("{group:016}");
    }
    text
}
