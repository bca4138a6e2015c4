//! `diff` compares a store with a file, and the bulk writes say which keys were new.

use crate::commands::{prepared, shell};
use crate::support::TestDir;

const STORE: &str = r"beach put 007 agent; beach put -- flags '-O2'; beach put gone 1; beach put --ttl 1h seat ada
    beach --in users put ada 1; beach --enc hex put 6c6f676f ff00; beach dump -o all.csv";

#[test]
fn the_operations_of_a_diff_make_the_store_equal_to_the_edited_export() {
    let place = prepared(STORE);
    for file in ["all.csv", "- < all.csv", "all.csv --key key --value value"] {
        shell(&place, &format!("beach diff s {file}")).expect(0).prints("");
    }

    shell(&place, "sed 's/^007/7/; /^gone/d; s/^ada,1/ada,2/' all.csv > edited.csv").expect(0);
    let forward = "- 007\tagent\n+ 7\tagent\n- gone\t1\n~ [users] ada\t1 -> 2\n";
    shell(&place, "beach diff s edited.csv").expect(1).prints(forward);
    shell(&place, "beach diff edited.csv s --prefix 7").expect(1).prints("- 7\tagent\n");

    let script = "beach diff s edited.csv --as-ops | beach apply; beach diff s edited.csv
        beach --db copy load edited.csv; beach diff s copy";
    shell(&place, script).expect(0);
}

#[test]
fn a_diff_reads_a_file_as_a_load_does() {
    let place = prepared("beach put other 1; beach --in stock put A1 12; mkdir tmp");
    place.file("prices.csv", "sku;price\nB2;7\nA1;12\n");
    place.file("bad.tsv", "a\t1\nno tab\n");
    place.file("twice.tsv", "other\t2\nother\t1\n");
    let diff = |words: &str| shell(&place, &format!("TMPDIR=tmp beach diff {words}"));

    let options = "--in stock --key sku --value price";
    diff(&format!("s prices.csv {options}")).expect(1).prints("+ [stock] B2\t7\n");
    diff("s bad.tsv --as-ops").expect(2).prints("").stderr_has("line 2");
    diff("s twice.tsv --in default").expect(6).prints("").stderr_has("replaced a different row");
    diff("s s --key sku").expect(2);
    shell(&place, "rmdir tmp").expect(0);
}

#[test]
fn a_bulk_write_says_which_keys_were_new_with_and_without_a_server() {
    let serve = "beach -q serve --listen 0 > /dev/null & trap 'kill $!; wait' EXIT
        for _ in $(seq 600); do [ -S s/SOCKET ] && break; sleep 0.1; done";
    for start in ["", serve].into_iter().take(1 + usize::from(cfg!(feature = "server"))) {
        let script = format!(
            r#"beach -q put a old; {start}
            printf '{{"op":"put_if_absent","key":"%s","value":"new"}}\n' a b b > ops
            beach apply --json ops | grep result
            echo '{{"op":"incr","key":"n"}}' >> ops; beach apply ops
            printf 'a\tloaded\nc\tloaded\n' | beach load --if-absent --json; beach scan"#
        );
        let ran = shell(&TestDir::new(), &script).expect(0);
        let expected = r#"{"t":"result","line":1,"written":false}
{"t":"result","line":2,"written":true}
{"t":"result","line":3,"written":false}
1
{"t":"summary","records":1,"kept":1,"skipped":0,"complete":true}
"#;
        let ran = ran.prints(expected.to_owned() + "a\told\nb\tnew\nc\tloaded\nn\t1\n");
        ran.stderr_has("put_if_absent kept 3 existing keys");
    }
}
