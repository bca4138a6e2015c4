use super::*;

/// Every kind of step that campaigns generate, and keys with any bytes, survive a round trip through JSON.
#[test]
fn a_test_case_round_trips_through_json() {
    let mut kinds = std::collections::HashSet::new();
    let draw = [TestCase::seeded, TestCase::churning, TestCase::layered, TestCase::mixed];
    for (seed, draw) in (0..300).flat_map(|seed| draw.map(|draw| (seed, draw))) {
        let setup = draw(seed);
        let json = serde_json::json!(setup);
        kinds.extend(setup.steps.iter().map(std::mem::discriminant));
        assert_eq!(serde_json::from_value::<TestCase>(json).unwrap(), setup);
    }
    assert_eq!(kinds.len(), 20, "{kinds:?}");

    let any: String = (0..=255u8).map(char::from).collect();
    let step = serde_json::json!(HistoryStep::put(&any, 1, true)).to_string();
    assert_eq!(
        serde_json::from_str::<HistoryStep>(&step).unwrap(),
        HistoryStep::put(&any, 1, true)
    );
    assert_eq!(key_bytes(&any), (0..=255).collect::<Vec<u8>>());
    assert_eq!(key_bytes("\u{101}a"), b"\xff\xff\x03a");
    assert!(serde_json::from_str::<HistoryStep>(r#"{"do":"dance"}"#).is_err());
}

/// All 512 exhaustive histories of three steps are distinct.
#[test]
fn the_exhaustive_histories_are_distinct() {
    let all: std::collections::HashSet<String> = (0..TestCase::exhaustive_count(3))
        .map(|index| format!("{:?}", TestCase::exhaustive(3, index, false)))
        .collect();
    assert_eq!(all.len(), 512);
}
