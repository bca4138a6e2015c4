//! The dump programs give true answers, and their messages lead somewhere.

use super::bad_day::{prepared, shell};
use super::terminal;
use crate::support::process::Command;

/// Both streams go to one pipe, as they go to one terminal.
#[test]
fn a_message_never_overtakes_the_output_before_it() {
    let place = prepared("beach put a 1; beach put b 2");
    shell(&place, "beach get a missing b 2>&1").expect(1).prints("1\nnot found: missing\n2\n");
}

#[test]
fn messages_and_terminals_say_corrupt_and_pipes_keep_their_words() {
    let place = prepared(
        "beach load rows; beach flush; printf sand | dd of=$(ls s/*.sst) bs=1 seek=20000 conv=notrunc",
    );
    assert!(shell(&place, "beach check").expect(3).text().contains("BT005 damage "));
    let ran = shell(&place, "beach find --prefix order").expect(3).stderr_has("BT005 corruption ");
    assert!(!ran.err.contains("damage"), "{}", ran.err);

    if !terminal::is_available() {
        return;
    }
    for line in ["check", "repair", "sst", "manifest check"] {
        let mut command = Command::new("beach");
        command.current_dir(place.path("")).args(["--db", "s"]).args(line.split(' '));
        let (_, shown) = terminal::run(command);
        assert!(shown.contains("corrupt") && !shown.contains("damage"), "{line}: {shown}");
    }
}
