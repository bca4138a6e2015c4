#!/bin/sh
# Overwrites the end of a WAL with zeros, from the last occurrence of TEXT on, as if those bytes had
# never reached the disk.
#
# usage: tear.sh WAL TEXT
offset=$(LC_ALL=C grep -abo "$2" "$1" | tail -n 1 | cut -d : -f 1)
dd if=/dev/zero of="$1" bs=1 seek="${offset:?the WAL lacks this text}" count=512 conv=notrunc 2> /dev/null
