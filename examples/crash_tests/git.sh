#!/usr/bin/env bash
# Crash-tests `git commit`. Copy this script to test a command that updates a directory of files.
#
# usage:   git.sh CORE_FSYNC TEST [OPTION...]
# example: git.sh default power
#
# TEST is run, power, disk-full or fsync-fails. The test works in ./scratch. docs/disk-faults.md has the verdicts.
# shellcheck disable=SC2016  # The commands in single quotes are expanded later, when the test runs them.
set -eu
usage() { echo "usage: $0 all|default|none TEST [OPTION...]" >&2; exit 2; }
[ $# -ge 2 ] || usage
case $1 in all | default | none) ;; *) usage ;; esac
fsync=$1
shift

# Git must ignore your own settings. GIT_DIR keeps it out of any repository around ./scratch, even if a crash ruins .git.
# Each command sets these variables itself, because a replay does not inherit them from this script.
variables='
unset $(env | grep -o "^GIT_[A-Z_0-9]*")
export GIT_CONFIG_GLOBAL=/dev/null GIT_CONFIG_NOSYSTEM=1 GIT_DIR=.git'

# The setup creates the starting contents, which count as durable.
setup='
set -e
git init -q --template= -b main
git config user.name test
git config user.email test@example.invalid
git config maintenance.auto false
echo 0 > file
git add file
git commit -q -m first'
if [ "$fsync" != default ]; then
    setup="$setup; git config core.fsync $fsync"
fi

# The program makes a commit, and acknowledges it by printing its hash. BEACH_SEED gives each start its own contents.
# A crash can leave lock files, which Git asks its user to remove.
program='
set -e
find .git -name "*.lock" -delete
{ echo "$BEACH_SEED"; seq 3000; } > file
git add file
git commit -q --allow-empty -m next
git rev-parse HEAD'

# The check runs after each crash. It requires an intact repository that has every commit in the file BEACH_PRINTED.
check='
errors=$(git fsck --no-dangling --no-progress 2>&1) || { echo "corrupt: $errors" | head -n 1; exit 1; }
commits=$(git rev-list HEAD) || exit 1
lost=$(echo "$commits" | grep -vxF -f - "$BEACH_PRINTED")
case $? in
  0) echo "acknowledged but lost:" $lost; exit 1 ;;
  1) exit 0 ;;
  *) echo "grep failed"; exit 1 ;;
esac'

exec beach-crash "$@" --dir scratch --setup "$variables$setup" --check "$variables$check" -- sh -c "$variables$program"
