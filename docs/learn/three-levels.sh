#!/bin/sh
# Builds the same tree of three levels on every run: three-levels.sh DIRECTORY
set -e
export BEACH_DB="$1"
beach -q config auto-compact=off compression=none

# Flushes the memtable, and merges the new SSTable down to level $1.
sink() {
    beach flush
    for level in 0 1 2 3 4 5; do
        if [ "$level" -lt "$1" ]; then beach compact --level "$level" > /dev/null; fi
    done
}

beach put crab 1; beach put gull 1; beach put tide 1; sink 6
beach put crab 2; beach put seal 2; sink 2
beach del gull; sink 0
