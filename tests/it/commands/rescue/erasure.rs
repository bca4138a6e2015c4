//! `compact --erase-history` exits with 0 only if no file of the store has the deleted data.

use crate::commands::{prepared, shell};

/// The consumer stops reading during the store's first contents, which exceed the buffers of its socket.
#[test]
#[cfg(feature = "server")]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn an_erasure_fails_while_a_slow_reader_keeps_a_replaced_sstable() {
    let place = prepared(
        r#"beach config compression=none
        head -c 18000000 /dev/zero | base64 -w 10000 | awk '{ printf "log:%06d\t%s\n", NR, $0 }' | beach load
        beach put user:1 CONFIDENTIAL; beach flush"#,
    );
    place.file(
        "erase.sh",
        r#"retry() { for _ in $(seq 600); do "$@" > /dev/null 2>&1 && return; sleep 0.1; done; exit 9; }
        beach -q serve --listen 0 --http 0 > address & trap 'exec 3>&-; kill $!; wait' EXIT
        retry grep http: address
        port=$(sed -n 's/.*http:.*://p' address)
        exec 3<> /dev/tcp/127.0.0.1/$port
        printf 'GET /v1/changes HTTP/1.1\r\nHost: 127.0.0.1:%s\r\n\r\n' $port >&3
        head -c 100000 <&3 > /dev/null
        beach del user:1

        beach compact --erase-history > /dev/null; echo $?
        beach find user:1 > /dev/null; echo $?
        exec 3>&-
        retry beach compact --erase-history
        beach find user:1; echo $?; grep -rla CONFIDENTIAL s; true"#,
    );
    let ran = shell(&place, "bash erase.sh").expect(0).prints("5\n0\n1\n");
    ran.stderr_has(".sst.old is left");
}

/// A limit on the size of files is not a lack of space that a forecast could see.
#[test]
fn an_erasure_that_fails_says_that_the_history_is_gone() {
    let place = prepared("beach load rows; beach flush; beach del --prefix order:01; beach flush");
    let ran = shell(&place, "trap '' XFSZ; ulimit -f 40; beach compact --erase-history").expect(5);
    ran.stderr_has("the history is gone");
}
