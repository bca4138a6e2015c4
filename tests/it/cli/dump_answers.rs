//! The dump programs give true answers, and their messages lead somewhere.

use super::bad_day::{prepared, shell};

/// Both streams go to one pipe, as they go to one terminal.
#[test]
fn a_message_never_overtakes_the_output_before_it() {
    let place = prepared("beach put a 1; beach put b 2");
    shell(&place, "beach get a missing b 2>&1").expect(1).prints("1\nnot found: missing\n2\n");
}
