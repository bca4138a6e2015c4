#!/bin/sh
# Makes 3,200 writes to about 1,000 keys in a scattered order, so that most keys are overwritten several
# times. Each command writes 40 keys, and finishes its compactions before the next one starts.
#
# usage: fill.sh STORE
for round in $(seq 80); do
    awk -v round="$round" 'BEGIN {
        x = round * 7919
        for (line = 0; line < 40; line++) {
            value = ""
            for (part = 0; part < 16; part++) {
                x = x * 16807 % 2147483647
                value = value sprintf("%06d", x % 1000000)
            }
            printf "{\"op\":\"put\",\"key\":\"key%03d\",\"value\":\"%s\"}\n", x % 1000, value
        }
    }' | beach -q --db "$1" apply || exit 1
done
