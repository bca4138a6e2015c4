#!/usr/bin/env bash
# Crash-tests PostgreSQL, which refuses to run as root. Copy this script to test a server that is slow to set up.
#
# usage:   postgresql.sh SETTING=VALUE plain|repair TEST [OPTION...]
# example: postgresql.sh fsync=off repair power
#
# TEST is run, power, disk-full or fsync-fails. The test works in ./scratch. docs/disk-faults.md has the verdicts.
# shellcheck disable=SC2016  # The commands in single quotes are expanded later, when the test runs them.
set -eu
usage() { echo "usage: $0 SETTING=VALUE plain|repair TEST [OPTION...]" >&2; exit 2; }
[ $# -ge 3 ] || usage
case $1 in *=*) ;; *) usage ;; esac
case $2 in plain | repair) ;; *) usage ;; esac
setting=$1
start=$2
shift 2

# Debian keeps the server's programs outside PATH.
for bin in /usr/lib/postgresql/*/bin; do :; done

# The server listens only on a socket in a temporary directory, so the clients cannot reach another PostgreSQL.
# Each command sets these variables itself, because a replay does not inherit them from this script.
home=$(mktemp -d)
variables="unset \$(env | grep -o '^PG[A-Z_]*')
export PATH='$bin':\$PATH PGHOST='$home' PGUSER=test PGDATABASE=postgres
"

# A killed server leaves a segment of shared memory behind. Remove each unused segment that one of our servers created.
# After a failure, the temporary directory must stay, because the kept states link to it.
clean_up() {
    status=$?
    while read -r pid; do
        awk -v pid="$pid" '$5 == pid && $7 == 0 { print $2 }' /proc/sysvipc/shm | xargs -r -n 1 ipcrm -m
    done < "$home/pids"
    if [ "$status" = 7 ]; then
        echo "The kept states need $home. Remove it together with them."
    else
        rm -rf "$home"
    fi
}
touch "$home/pids"
trap clean_up EXIT

# initdb is slow, so it runs once, and the setup copies its result. The test needs neither of the two template databases.
# The link moves the files of dynamic shared memory out of ./scratch, so that the test does not record them.
seed=$home/seed
(
    eval "$variables"
    initdb -D "$seed" -U test -A trust --no-sync --no-locale --wal-segsize=1 > /dev/null
    echo 'create table orders (key text, body text); alter table orders alter body set storage plain' |
        postgres --single -D "$seed" -c log_checkpoints=off postgres > /dev/null
    postgres -D "$seed" -c "$setting" -C port > /dev/null || usage
)
rm -rf "$seed/base/1" "$seed/base/4"
mv "$seed/pg_dynshmem" "$home"
ln -s "$home/pg_dynshmem" "$seed"
setup='cp -a "$PGHOST/seed" data'

# The test starts the server before the program, and again after each crash. It waits until pg_isready succeeds.
server='
rm -f "$PGHOST"/.s.PGSQL.*
echo $$ >> "$PGHOST/pids"
exec postgres -D data -k "$PGHOST" -c listen_addresses= -c shared_buffers=2MB -c dynamic_shared_memory_type=mmap'

# PostgreSQL refuses to start if its lock file is empty. With `repair`, each start first removes that file.
# That is safe here only because the test never runs two servers at once.
if [ "$start" = repair ]; then
    server="rm -f data/postmaster.pid; $server"
fi

# The program commits some rows, and acknowledges each row by printing its key. BEACH_SEED gives each start its own keys.
program=$(cat <<'END'
for n in $(seq "$1"); do
  printf '%s\n' "insert into orders values ('$BEACH_SEED-$n', repeat('x', 3000));" "\\echo $BEACH_SEED-$n"
done | stdbuf -oL psql -Xq -v ON_ERROR_STOP=1
END
)

# The server's start has hundreds of states, and `run` would start the server on each. Aim the kills just after the fifth row instead.
rows=3
if [ "$1" = run ]; then
    rows=500
    set -- "$@" --kill-at 5:any:2
fi

# The check runs after each crash. It requires every key in the file BEACH_PRINTED.
check='
keys=$(psql -XAtc "select key from orders") || exit 1
lost=$(echo "$keys" | grep -vxF -f - "$BEACH_PRINTED")
case $? in
  0) echo "acknowledged but lost:" $lost; exit 1 ;;
  1) exit 0 ;;
  *) echo "grep failed"; exit 1 ;;
esac'

beach-crash "$@" --dir scratch --ignore "$home" --setup "$variables$setup" --server "$variables$server -c $setting" \
    --ready "${variables}pg_isready -q" --check "$variables$check" -- sh -c "$variables$program" sh "$rows"
