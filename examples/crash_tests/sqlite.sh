#!/usr/bin/env bash
# Crash-tests SQLite. Copy this script to test a program that keeps its data in files and needs no server.
#
# usage:   sqlite.sh JOURNAL_MODE SYNCHRONOUS TEST [OPTION...]
# example: sqlite.sh wal normal power
#
# TEST is run, power, disk-full or fsync-fails. The test works in ./scratch. docs/disk-faults.md has the verdicts.
# shellcheck disable=SC2016  # The commands in single quotes are expanded later, when the test runs them.
set -eu
usage() { echo "usage: $0 delete|wal extra|full|normal|off TEST [OPTION...]" >&2; exit 2; }
[ $# -ge 3 ] || usage
case $1 in delete | wal) ;; *) usage ;; esac
case $2 in extra | full | normal | off) ;; *) usage ;; esac
journal_mode=$1
synchronous=$2
shift 2

# The setup creates the starting contents, which count as durable. With -init, sqlite3 ignores your own ~/.sqliterc.
setup="sqlite3 -init /dev/null shop.db 'pragma journal_mode = $journal_mode; create table orders (key text primary key, body)'"

# The program commits three rows, and acknowledges each row by printing its key. BEACH_SEED gives each start its own keys.
# The rows are large, so that each commit changes several pages. Without stdbuf, sqlite3 could delay the printed keys.
program=$(cat <<'END'
for n in 1 2 3; do
  echo "replace into orders values ('$BEACH_SEED-$n', zeroblob(3000)); select '$BEACH_SEED-$n';"
done | stdbuf -oL sqlite3 -init /dev/null -bail -cmd "pragma synchronous = $1" shop.db
END
)

# The check runs after each crash. It requires an intact database that has every key in the file BEACH_PRINTED.
check='
answer=$(sqlite3 -init /dev/null shop.db "pragma integrity_check" 2>&1)
[ "$answer" = ok ] || { echo "corrupt:" "$answer" | head -n 1; exit 1; }
keys=$(sqlite3 -init /dev/null shop.db "select key from orders") || exit 1
lost=$(echo "$keys" | grep -vxF -f - "$BEACH_PRINTED")
case $? in
  0) echo "acknowledged but lost:" $lost; exit 1 ;;
  1) exit 0 ;;
  *) echo "grep failed"; exit 1 ;;
esac'

exec beach-crash "$@" --dir scratch --setup "$setup" --check "$check" -- sh -c "$program" sh "$synchronous"
