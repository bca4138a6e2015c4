#!/usr/bin/env bash
# Crash-tests Redis 7 with its append-only log. Copy this script to test a server.
#
# usage:   redis.sh APPENDFSYNC plain|repair TEST [OPTION...]
# example: redis.sh always plain power
#
# TEST is run, power, disk-full or fsync-fails. The test works in ./scratch. docs/disk-faults.md has the verdicts.
# shellcheck disable=SC2016  # The commands in single quotes are expanded later, when the test runs them.
set -eu
usage() { echo "usage: $0 always|everysec|no plain|repair TEST [OPTION...]" >&2; exit 2; }
[ $# -ge 3 ] || usage
case $1 in always | everysec | no) ;; *) usage ;; esac
case $2 in plain | repair) ;; *) usage ;; esac
appendfsync=$1
start=$2
shift 2

# The test starts the server before the program, and again after each crash. It waits until `ready` succeeds.
# The server listens only on a socket in the test's directory, so the clients cannot reach another Redis.
server="exec redis-server --port 0 --unixsocket redis.sock --save '' --appendonly yes --appendfsync $appendfsync"
ready='redis-cli -e -s redis.sock ping'

# Redis refuses to start if its log has invalid bytes. With `repair`, each start first cuts the log at those bytes.
if [ "$start" = repair ]; then
    manifest=appendonlydir/appendonly.aof.manifest
    server="if [ -e $manifest ]; then echo y | redis-check-aof --fix $manifest; fi; $server"
fi

# The program sets three keys, and acknowledges each key by printing it. BEACH_SEED gives each start its own keys.
# The values are large, so that the writes cross block boundaries, where they can be torn.
program='
for n in 1 2 3; do
  reply=$(redis-cli -s redis.sock set "$BEACH_SEED-$n" "$(printf %03000d $n)")
  [ "$reply" = OK ] || exit 1
  echo "$BEACH_SEED-$n"
done'

# The check runs after each crash. It requires every key in the file BEACH_PRINTED.
check='
keys=$(redis-cli -e -s redis.sock keys "*") || exit 1
lost=$(echo "$keys" | grep -vxF -f - "$BEACH_PRINTED")
case $? in
  0) echo "acknowledged but lost:" $lost; exit 1 ;;
  1) exit 0 ;;
  *) echo "grep failed"; exit 1 ;;
esac'

exec beach-crash "$@" --dir scratch --server "$server" --ready "$ready" --check "$check" -- sh -c "$program"
