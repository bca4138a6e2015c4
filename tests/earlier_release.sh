#!/usr/bin/env bash
# Checks that this build and an earlier release can take turns on a store.
#
# usage: tests/earlier_release.sh EARLIER
#
# EARLIER is a directory with the programs of that release. They are compared with target/release, or with the directory of BEACH.
# Three stores get the same commands. Two of them get each command from another build than the one before, and the third is used
# only by the earlier release. After each command, both builds must find all stores intact, and with the same contents.
set -euo pipefail
[ $# -eq 1 ] || { echo "usage: tests/earlier_release.sh EARLIER" >&2; exit 2; }
root=$(realpath "$(dirname "$0")/..")
builds=("$(realpath "$1")" "$(dirname "$(realpath "${BEACH:-$root/target/release/beach}")")")
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
cd "$scratch"
count=0

fail() {
    echo "failed after command $count: $*" >&2
    exit 1
}

# Prints a store's keys and values. The expiry times and the checksum are masked, because the stores got their TTLs at different times.
contents() { "$1/beach" -q --db "$2" dump | sed -E 's/"expires_ms":[0-9]+/"expires_ms":0/; s/,"crc32":"[0-9a-f]+"//'; }

verify() {
    local build store
    contents "${builds[0]}" control > expected
    [ -s expected ] || fail "the store is empty"
    for store in even odd; do
        for build in "${builds[@]}"; do
            "$build/beach" -q --db "$store" check > /dev/null || fail "$build/beach finds corruption in the store $store"
            contents "$build" "$store" | cmp -s - expected || fail "$build/beach reads other contents from the store $store"
            "$build/beach-manifest" "$store" > /dev/null || fail "$build cannot dump the manifest of the store $store"
            "$build/beach-walDump" --old "$store" &> /dev/null || fail "$build cannot dump the WALs of the store $store"
        done
    done
}

# Runs a shell command for each store, with that store's next build on the PATH.
on_each_store() {
    count=$((count + 1))
    echo "==> $1"
    PATH=${builds[0]}:$PATH BEACH_DB=control bash -eo pipefail -c "$1" > /dev/null
    PATH=${builds[count % 2]}:$PATH BEACH_DB=even bash -eo pipefail -c "$1" > /dev/null
    PATH=${builds[(count + 1) % 2]}:$PATH BEACH_DB=odd bash -eo pipefail -c "$1" > /dev/null
    verify
}

sed 's/;/\t/' "$root/fixtures/data/UnicodeData.txt" | LC_ALL=C sort > characters.tsv
seq -f '{"op":"put","key":"%05g","value":"a user","ttl":86400}' 20000 > logins.json
head -c 400000 /dev/urandom > scan.pdf

# shellcheck disable=SC2016 # The inner shell expands these variables.
commands=(
    'beach -q load --sorted --format tsv characters.tsv'
    'beach -q config memtable=256K table-size=128K'
    'beach -q --keyspace files put scan-1 --value-file - < scan.pdf'
    'beach -q --keyspace files put scan-2 --value-file - < scan.pdf'
    'beach -q --keyspace logins apply --batch 100 < logins.json'
    'beach -q incr visits'
    'beach -q del --prefix 00'
    'beach -q flush'
    'beach -q put 0041 again'
    'beach -q flush'
    'beach -q backup "$BEACH_DB.backup"'
    'beach -q --keyspace logins del --prefix 01'
    'beach -q backup "$BEACH_DB.backup"'
    'rm -r "$BEACH_DB" && beach -q restore "$BEACH_DB.backup"'
    'beach -q compact --compression zstd'
    'sed "s/\$/;changed/" characters.tsv | beach -q load --no-sync --format tsv -'
    'beach -q del --prefix 02'
    'beach -q checkpoint copy && rm -r "$BEACH_DB" && mv copy "$BEACH_DB"'
    'rm "$BEACH_DB/CURRENT" && beach -q repair --out copy && rm -r "$BEACH_DB" && mv copy "$BEACH_DB"'
    'beach -q compact --compression lz4'
)
for command in "${commands[@]}"; do
    on_each_store "$command"
done
echo "both builds agreed after each of $count commands"
