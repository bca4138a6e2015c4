//! A slow read does not delay other clients after its own client has left.

use super::*;
use crate::WriteBatch;

/// Runs `DBSIZE` as a worker thread does, and returns the reason why it has stopped, with its reply.
fn count(info: ClientInfo, thread: BlockReason) -> (BlockReason, String) {
    let options = Options::new().vfs(Arc::new(SimVfs::new()));
    let db = options.runtime(Arc::new(InlineRuntime::new(1))).open(DIR).unwrap();
    let mut batch = WriteBatch::new();
    for number in 0..3000 {
        batch.put(format!("key{number}"), "1");
    }
    db.write(batch, crate::Durability::Buffered).unwrap();

    let mut client = Client::new(info);
    let bytes = request(&["DBSIZE"]);
    client.input.space()[..bytes.len()].copy_from_slice(&bytes);
    client.input.filled(bytes.len());
    let reason = process_blocking(&mut client, &server_of(db), thread);
    (reason, String::from_utf8_lossy(&client.output).into_owned())
}

#[test]
fn a_count_stops_for_a_client_that_has_gone_and_moves_for_one_that_may_have() {
    use BlockReason::{HalfClosed, Slow};
    let half_closed = ClientInfo { is_read_closed: true, ..ClientInfo::default() };
    let gone = ClientInfo { is_gone: true, ..half_closed.clone() };

    assert_eq!(count(ClientInfo::default(), Slow).1, ":3000\r\n");
    assert_eq!(count(gone, Slow).1, "-ERR the client has disconnected\r\n");
    assert_eq!(count(half_closed.clone(), Slow), (HalfClosed, String::new()));
    assert_eq!(count(half_closed, HalfClosed).1, ":3000\r\n");
}
