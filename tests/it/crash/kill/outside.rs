//! A test runs in a directory that it owns, and leaves the user's files as they were.

use super::{FINITE, HAS_ROW, SAFE_APPEND, TESTS};
use crate::support::TestDir;
use crate::support::skips::{Need, has};

/// Lists everything about the entries of the directory `mine`.
const LIST: &str = "find mine -printf '%p %y %m %T@ %s\\n' | sort; cat mine/file";

#[test]
fn each_way_to_change_an_outside_file_is_stopped_before_it_happens() {
    let changes = [
        "echo x > $m/file",
        "echo x >> $m/file",
        "cd $m; echo x 1<> ./sub/../file",
        "truncate -s 1 $m/file",
        "rm $m/file",
        "rmdir $m/sub",
        "mv $m/file here",
        "echo x > new; mv new $m/file",
        "chmod 600 $m/file",
        "touch $m/file",
        "ln -s $m/file link; echo x > link",
        "ln -s $m link; echo x >> link/file",
        "mv $m/sub $TMPDIR",
    ];
    let trial = TestDir::new();
    trial.sh("mkdir -p mine/sub; echo precious > mine/file; touch -d 2020-01-01 mine/file", 0);
    let before = trial.sh(LIST, 0);
    for (index, change) in changes.iter().enumerate() {
        trial.write_script(&format!("m=$BEACH_START_DIR/mine; {SAFE_APPEND}; {change}"));
        let test = TESTS[index % TESTS.len()];
        let err = trial.sh(&format!("beach-crash {test} --dir d {HAS_ROW} -- sh w.sh"), 4).err;
        assert!(
            err.contains("stopped before it changed") && err.contains("/mine/"),
            "{change}: {err}"
        );
        assert_eq!(trial.sh(LIST, 0), before, "{change}");
    }
}

#[test]
fn the_printed_option_lets_the_program_change_an_outside_file() {
    for test in TESTS {
        let trial = TestDir::new();
        trial.file("my notes", "old\n");
        trial.write_script(&format!("echo new >> \"$BEACH_START_DIR/my notes\"; {SAFE_APPEND}"));
        let test = format!("beach-crash {test} {HAS_ROW}");
        let err = trial.sh(&format!("{test} -- sh w.sh"), 4).err;
        let (_, option) = err.trim().rsplit_once("add ").expect("advice");
        trial.sh(&format!("{test} {option} -- sh w.sh && grep -q new 'my notes'"), 0);
    }
}

#[test]
fn a_hard_link_of_the_setup_carries_no_write_to_its_original() {
    for test in &TESTS[..2] {
        let trial = TestDir::new();
        trial.file("original", "row\n");
        trial.write_script(SAFE_APPEND);
        trial.sh(
            &format!(
                "beach-crash {test} --dir d --setup 'ln ../original log' {HAS_ROW} -- sh w.sh"
            ),
            0,
        );
        assert_eq!(trial.sh("cat original", 0).out, "row\n");
    }
}

/// The checks start the server without the guard, so the test must have tried it before.
#[test]
fn a_server_cannot_change_an_outside_file_before_the_first_run() {
    for test in &TESTS[..2] {
        let trial = TestDir::new();
        trial.file("data", "precious\n");
        let server = "--server ': > ../data; : > up; exec sleep 600' --ready 'rm up'";
        trial.sh(&format!("beach-crash {test} --dir d {server} --check true -- true"), 4);
        assert_eq!(trial.sh("cat data", 0).out, "precious\n");
    }
}

#[test]
fn data_in_a_new_outside_file_gives_no_verdict_but_a_temporary_file_does_not() {
    for test in TESTS {
        let trial = TestDir::new();
        let line = format!("beach-crash {test} --dir d {HAS_ROW} -- sh w.sh");
        for publish in [
            "echo record > ../records",
            "mkdir $TMPDIR/new; echo record > $TMPDIR/new/part; mv $TMPDIR/new ../records",
        ] {
            trial.write_script(&format!("{publish}; {SAFE_APPEND}"));
            let err = trial.sh(&line, 4).err;
            assert!(err.contains("keeps data in") && err.contains("has left these"), "{err}");
            trial.sh("grep -rq record records && rm -r records", 0);
        }

        let temporary = "echo 1 > ../t && rm ../t && : > ../lock && echo 1 > $TMPDIR/t";
        trial.write_script(&format!("{temporary} || exit 1; {SAFE_APPEND}"));
        let out = trial.sh(&line, 0).out;
        assert!(out.contains("has left these files") && out.contains("/lock"), "{out}");
        assert_eq!(trial.sh("rm -f t; ls -A . $TMPDIR | grep -v :", 0).out, "d\nlock\nw.sh\n\n");
    }
}

/// The check stands for another program, which writes to a file that the tested program has created.
#[test]
fn a_new_outside_file_is_never_removed() {
    for test in TESTS {
        let trial = TestDir::new();
        trial.write_script(&format!("[ -e ../shared ] || : > ../shared; {SAFE_APPEND}"));
        let check = "--check '[ ! -e ../shared ] || echo paid > ../shared; ! grep -s garbled log'";
        let line = format!("beach-crash {test} --json --dir d {check} -- sh w.sh");
        assert!(trial.sh(&line, 0).out.contains(r#"/shared"]"#), "{test}");
        assert_eq!(trial.sh("cat shared", 0).out, "paid\n");
    }
}

#[test]
fn a_move_into_the_directory_is_a_copy_on_every_machine() {
    let options = "--setup 'echo 0 > total' --check 'test -s total'";
    let save = "echo 1 > $new && sync $new && mv $new total && sync .";
    let trial = TestDir::new();
    for test in &TESTS[..3] {
        trial.write_script(&format!("new=$(mktemp) && {save}"));
        let out = trial.sh(&format!("beach-crash {test} {options} -- sh w.sh"), 7).out;
        assert!(out.contains("failed with EXDEV"), "{test}: {out}");

        for (name, ignored) in [("$(mktemp -p .)", ""), ("a.part", "--ignore '*.part'")] {
            trial.write_script(&format!("new={name} && {save} && echo 1 >> log"));
            let out =
                trial.sh(&format!("beach-crash {test} {ignored} {options} -- sh w.sh"), 0).out;
            assert!(!out.contains("EXDEV"), "{test}: {out}");
        }
    }
}

/// A write through the new name would change the user's file.
#[test]
fn a_link_to_an_outside_file_fails_and_a_link_to_a_symbolic_link_works() {
    let trial = TestDir::new();
    trial.file("mine", "precious\n");
    let test = format!("beach-crash run --cycles 0 --dir d {HAS_ROW} -- sh w.sh");
    for link in ["link", "$TMPDIR/link"] {
        trial.write_script(&format!("ln ../mine {link} && echo x >> {link}"));
        let err = trial.sh(&test, 4).err;
        assert!(err.contains("/mine failed with EXDEV"), "{err}");
        assert_eq!(trial.sh("cat mine", 0).out, "precious\n");
    }

    trial
        .write_script(&format!("rm -f a b; ln -s ../mine a && ln -P a b || exit 1; {SAFE_APPEND}"));
    trial.sh(&test, 0);
}

#[test]
fn caches_shared_memory_and_calls_that_must_fail_need_no_option() {
    let trial = TestDir::new();
    trial.sh("mkdir -p home/.cache home/.cargo work/logs; cd home; echo 0 | tee .cache/a .cargo/.global-cache ../work/logs/old", 0);
    let test = format!(
        "unset XDG_CACHE_HOME CARGO_HOME; export HOME=$PWD/home SHARED=/dev/shm/beach-${{PWD##*/}}
        trap 'rm -f $SHARED' EXIT; echo 0 > $SHARED
        cd work; beach-crash run --cycles 0 --dir d --ignore '*.log' {HAS_ROW} -- sh ../w.sh"
    );
    for (change, status) in [
        ("echo 1 > ~/.cache/a; echo 1 > ~/.cargo/.global-cache", 0),
        ("rm $SHARED; echo 1 > $SHARED", 0),
        ("echo 1 > run.log; mv run.log ../logs/", 0),
        ("! rmdir ../logs && ! unlink ../logs && ! rmdir ../logs/old", 0),
        ("echo 1 > ~/.cargo/config.toml", 4),
    ] {
        trial.write_script(&format!("{{ {change}; }} || exit 1; {SAFE_APPEND}"));
        trial.sh(&test, status);
    }

    // The files of a project that lies in the cache directory stay guarded.
    trial.write_script(&format!("echo 1 > ../logs/old; {SAFE_APPEND}"));
    trial.sh(&test.replace("cd work;", "export XDG_CACHE_HOME=$PWD; cd work;"), 4);
}

#[test]
fn an_existing_store_is_copied_and_an_inherited_one_is_never_used() {
    let trial = TestDir::new();
    trial.sh("beach -q --db shop put a paid", 0);
    let list = || trial.sh("cksum shop/*", 0).out;
    let before = list();

    // The program succeeds only in a store that has the user's key, or in none.
    let put = "say a $BEACH_SEED; beach -q put a $BEACH_SEED && echo ok";
    trial.write_script(&format!(
        "[ \"$(stat -c %a $BEACH_DB)\" = 700 ] && beach get a >&2 && {{ {put}; }}"
    ));
    trial.sh("beach-crash run --cycles 1 --kill-at 1:any:1 --db $PWD/shop -- sh -c '. $BEACH_START_DIR/w.sh; echo end'", 0);
    trial.sh("beach-crash power --db shop -- sh w.sh", 0);

    trial.write_script(&format!("{put}; echo end"));
    for criterion in ["", "--dump 'beach dump'"] {
        let test = format!("beach-crash run --cycles 1 --kill-at 1:any:1 {criterion} -- sh w.sh");
        trial.sh(&format!("BEACH_DB=$PWD/shop {test}"), 0);
    }
    assert_eq!(list(), before);
}

#[test]
fn without_a_directory_the_results_of_a_failure_stay_in_a_private_one() {
    for test in ["run --seed 1", "run --no-trace --kill-at 1:0us", "power"] {
        let trial = TestDir::new();
        trial.file("todo", "mine\n");
        trial.write_script(": > todo; echo emptied; sleep 0.2; echo 1 > todo");
        let check = "--setup 'echo 0 > todo' --check 'test -s todo'";
        let options = if test.contains("no-trace") {
            "-- sh -c ': > todo; echo emptied; sleep 600'"
        } else {
            "-- sh w.sh"
        };
        trial.sh(&format!("umask 022; beach-crash {test} {check} {options}"), 7);

        let modes = trial
            .sh("cat todo; cd $TMPDIR; stat -c %a * */work.failed */work.failed/*.json", 0)
            .out;
        assert_eq!(modes, "mine\n700\n700\n600\n", "{test}");
    }
}

#[test]
fn a_missing_parent_of_the_directory_is_not_created() {
    let trial = TestDir::new();
    for test in
        ["run --dir absent/d", "bank --dir absent/d", "power --dir absent/d --check true -- true"]
    {
        let err = trial
            .sh(&format!("beach-crash {test}; status=$?; test ! -e absent && exit $status"), 5)
            .err;
        assert!(err.contains("there is no directory"), "{err}");
    }
}

/// The program fails unless each start finds the entries of the setup exactly as they were.
#[test]
fn a_restore_keeps_links_holes_times_and_permissions() {
    let setup = "echo 1 > a; ln a b; ln -s a c; truncate -s 1G hole; mkfifo pipe; mkdir -p sub/deep
        touch -d 2020-01-01 a; chmod 0 sub/deep; chmod 500 sub";
    let describe = "stat -c '%n %F %a %h %s %b %Y' a b c hole pipe sub sub/deep";
    let trial = TestDir::new();
    trial.file("setup.sh", format!("{setup}; {describe} > expected"));
    let script = format!("{describe} | diff expected - >&2 || exit 1; {SAFE_APPEND}");
    trial.kill_test(&format!("--cycles 2 --setup 'sh setup.sh' {HAS_ROW}"), &script, 0);
    assert_eq!(trial.sh("ls -A $TMPDIR", 0).out, "");
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn the_cache_of_a_python_module_that_was_just_edited_costs_no_verdict() {
    if !has(Need::Python, "python3 -c 'import os'") {
        return;
    }
    let trial = TestDir::new();
    trial.file("app.py", "import saving\nsaving.save()");
    let module = "import os\ndef save():\n log = os.open('log', os.O_WRONLY | os.O_APPEND)
 os.write(log, b'row\\n'); os.fsync(log); print('saved')\n";
    trial.file("saving.py", module);
    trial.sh(
        "unset PYTHONDONTWRITEBYTECODE; python3 -c 'import saving'; echo '# edited' >> saving.py",
        0,
    );

    let python = trial.sh("python3 -c 'import sys; print(sys.executable)'", 0).out;
    for test in TESTS {
        let test =
            format!("beach-crash {test} --setup ': > log' {HAS_ROW} -- {} app.py", python.trim());
        trial.sh(&format!("unset PYTHONDONTWRITEBYTECODE; {test}"), 0);
    }
}

/// The dump asks a stand-in for a server that the test has not started.
#[test]
fn data_that_a_restore_does_not_undo_gives_no_verdict() {
    let options = "--dir d --cycles 2 --ignore memory --dump 'touch ../memory; cat ../memory'";
    for work in ["", "echo up >> log;"] {
        let script = format!("{work} {}", FINITE.replace(">> db", ">> ../memory"));
        let (_, err) = TestDir::new().kill_test(options, &script, 4);
        assert!(err.contains("lies elsewhere") && err.contains("--server"), "{err}");
    }
}
