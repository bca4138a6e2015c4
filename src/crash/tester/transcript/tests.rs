use super::*;

/// Separates the output of two executions.
const KILL: &str = "KILL";

/// Builds an output line from shorthand: `a=1` is a put, `-a` a delete, `a..c` a range delete,
/// and `;` a commit. The prefix `A:` names the writer, and `ok:A` confirms that writer's
/// operations.
fn line(word: &str) -> String {
    if word == KILL {
        return KILL.to_owned();
    }
    let (writer, rest) = word.split_once(':').unwrap_or(("", word));
    if writer == "ok" || rest == "ok" {
        return word.replace(':', " ") + "\n";
    }

    let fields = if let Some((key, value)) = rest.split_once('=') {
        format!(r#""put","key":"{key}","value":"{value}""#)
    } else if let Some((from, to)) = rest.split_once("..") {
        format!(r#""del_range","from":"{from}","to":"{to}""#)
    } else if let Some(key) = rest.strip_prefix('-') {
        format!(r#""del","key":"{key}""#)
    } else {
        r#""commit""#.to_owned()
    };
    format!("{{\"writer\":\"{writer}\",\"op\":{fields}}}\n")
}

fn holdings(pairs: &str) -> StoreContents {
    let pairs = pairs.split_whitespace().filter_map(|pair| pair.split_once('='));
    let pairs = pairs.map(|(key, value)| {
        let key = NamedKey::new(None, key.as_bytes());
        let value = ValueDigest::new(value.as_bytes(), Attributes::default());
        (key, value)
    });
    StoreContents { pairs: pairs.collect(), now_ms: 100, has_attributes: true, replay: None }
}

fn wrong(before: &StoreContents, text: &str, after: &StoreContents) -> String {
    let mut transcript = Transcript::default();
    for output in text.split(KILL) {
        transcript.begin_execution();
        for part in output.as_bytes().chunks(7) {
            transcript.feed(part).unwrap();
        }
    }

    let wrong = transcript.check(before, after).wrong;
    wrong
        .iter()
        .map(|it| format!("{} {}", it.kind, it.key).replace('"', ""))
        .collect::<Vec<_>>()
        .join(", ")
}

/// Each case lists the previous content, the printed lines, the final content, and the expected
/// violations.
#[test]
fn a_store_may_hold_only_what_the_lines_allow() {
    for (before, words, after, expected) in [
        ("", "a=1 b=1 ok", "a=1 b=1", ""),
        ("", "a=1 b=1 ok", "a=1", "lost b"),
        ("", "a=1 ok b=1 c=1", "a=1 c=1", ""),
        ("a=0", "a=1 ok", "a=0", "lost a"),
        ("a=0", "a=1 a=2 ok", "a=1", "lost a"),
        ("a=0", "a=1 ok a=2 a=3", "a=2", ""),
        ("a=0 z=0", "a=1", "a=0", "lost z"),
        ("a=0", "", "a=7 b=7", "unprinted a, unprinted b"),
        ("a=0", "-a ok", "a=0", "lost a"),
        ("a=0", "-a", "", ""),
        ("a=0 b=0 c=0", "a..c ok b=1 ok", "b=1 c=0", ""),
        ("a=0 b=0 c=0", "b=1 ok a..c ok", "b=1", "lost b, lost c"),
        ("b=0", "c..a ok", "b=0", ""),
        // Batches.
        ("", "a=1 b=1 ;", "", ""),
        ("", "a=1 b=1 ;", "a=1 b=1", ""),
        ("", "a=1 b=1 ;", "b=1", "torn a"),
        ("", "a=1 a=2 ;", "a=1", "torn a"),
        ("a=1", "a=1 b=1 ;", "a=1", ""),
        ("", "a=1 b=1 ; a=2 ;", "a=2 b=1", ""),
        ("", "a=1 ; a=2 b=2 ;", "a=1 b=2", "torn a"),
        ("a=0 b=0", "a..c ;", "b=0", "torn b"),
        // Operations of different writers that overlap in time may take effect in either order.
        ("", "A:a=1 B:b=1 ok:B", "b=1", ""),
        ("", "A:a=1 B:b=1 ok:B ok", "a=1", "lost b"),
        ("", "A:a=1 B:a=2 ok:A ok:B", "a=1", ""),
        ("", "A:a=1 B:a=2 ok:B ok:A", "a=2", ""),
        ("", "A:a=1 ok:A B:a=2 ok:B", "a=1", "lost a"),
        ("", "A:a=1 B:a=2 ok:B B:a=3 ok:B", "a=1", ""),
        ("", "A:a=1 A:b=1 B:a=2 A:; ok:B", "a=2 b=1", ""),
        // An `ok` confirms nothing that was printed before a kill.
        ("", "a=1 KILL b=1 ok", "b=1", ""),
        ("", "a=1 KILL b=1 ok", "a=1 b=1", ""),
        ("", "a=1 ok KILL b=1", "b=1", "lost a"),
        ("", "a=1 KILL a=2", "a=1", ""),
        ("", "a=1 KILL a=2 ok", "a=1", "lost a"),
        ("", "A:a=1 ok:A KILL B:a=2 ok:B", "a=1", "lost a"),
        ("", "a=1 b=1 ; KILL", "a=1", "torn b"),
        ("", "a=1 KILL b=1 ;", "b=1", ""),
        ("", "a=1 b=1 ; KILL a=2 ok", "a=2 b=1", ""),
        ("", "A:a=1 KILL B:a=2 B:b=2 B:;", "a=1 b=2", "torn a"),
    ] {
        let text: String = words.split_whitespace().map(line).collect();
        let found = wrong(&holdings(before), &text, &holdings(after));
        assert_eq!(found, expected, "{before} | {words} | {after}");
    }
}

#[test]
fn unrelated_and_truncated_lines_are_ignored() {
    let empty = holdings("");
    let put = line("a=1");
    for rest in [
        "OK\n",
        "okay\n",
        "ok",
        "ok 7\n",
        "{\"t\":\"ack\"}\n",
        "{\"op\":\"start\"}\n",
        "{\"op\":\"pu",
    ] {
        assert_eq!(wrong(&empty, &format!("{put}{rest}"), &empty), "", "{rest}");
    }
    assert_eq!(wrong(&empty, &format!("hello\n{put}\nok\r\n"), &empty), "lost a");

    let why = Transcript::default().feed(b"\n{\"op\":\"set\",\"key\":\"a\"}\n").unwrap_err();
    assert!(why.starts_with("line 2 of the program's output: unknown operation"), "{why}");
}

/// In these cases the store is read at time 100 ms, so an expiry time of 100 has passed and 101
/// has not.
#[test]
fn expiry_times_and_keyspaces_are_checked() {
    let put = |more: &str| format!("{{\"op\":\"put\",\"key\":\"a\",\"value\":\"1\",{more}}}\nok\n");
    let empty = holdings("");
    let mut kept = holdings("a=1");

    assert_eq!(wrong(&empty, &put("\"keyspace\":\"default\""), &kept), "");
    assert_eq!(wrong(&kept, &put("\"keyspace\":\"k\""), &kept), "lost a in k");
    let all = "{\"op\":\"del_range\",\"keyspace\":\"k\",\"from\":\"\"}\nok\n";
    assert_eq!(wrong(&kept, &(put("\"keyspace\":\"k\"") + all), &kept), "");

    assert_eq!(wrong(&empty, &put("\"expires_ms\":100"), &empty), "");
    assert_eq!(wrong(&empty, &put("\"expires_ms\":101"), &empty), "lost a");

    for value in kept.pairs.values_mut() {
        value.attributes = Attributes::expiring(200);
    }
    assert_eq!(wrong(&empty, &put("\"expires_ms\":190"), &kept), "");
    assert_eq!(wrong(&kept, &put("\"expires_ms\":300"), &kept), "lost a");
    assert_eq!(wrong(&kept, &put("\"expires_ms\":null"), &kept), "lost a");
}
