#!/usr/bin/env bash
# Runs the three servers of chapter 7, whose stores are n1, n2 and n3 in the current directory.
#
# usage: cluster.sh start NUMBER...    starts these members unless they run, and waits until they are up to date
#        cluster.sh kill NUMBER...     kills these members with `kill -9`
#        cluster.sh strand KEY VALUE   leaves a write in only the log of member 1, and kills all members
set -eu

# Repeats a command until it succeeds, for up to a minute.
retry() {
    local end=$((SECONDS + 60))
    until "$@" > /dev/null 2>&1; do
        if [ "$SECONDS" -ge "$end" ]; then
            echo "gave up on '$*', and killed all members; see n1.log, n2.log and n3.log" >&2
            kill_members 1 2 3
            exit 1
        fi
        sleep 0.1
    done
}

# Prints the address at which the others reach a member. It stays the same after a restart.
peer_address() {
    until [ -s "n$1.peer" ]; do
        local port=$((10000 + RANDOM % 3000 * 3 + $1))
        (: < "/dev/tcp/127.0.0.1/$port") 2> /dev/null || echo "127.0.0.1:$port" > "n$1.peer"
    done
    cat "n$1.peer"
}

# After a restart of the machine, the number in a pid file may belong to another process. Only the
# member has its peer address among its arguments.
is_running() {
    [ -s "n$1.pid" ] && ps -ww -o args= -p "$(< "n$1.pid")" 2> /dev/null | grep -qF -- "--peer-listen $(< "n$1.peer") "
}

start_members() {
    for n in "$@"; do
        ! is_running "$n" || continue
        local options=(--port 0 --node "$n" --peer-listen "$(peer_address "$n")" --election-timeout 1s)
        if [ "$n" != 1 ]; then
            options+=(--join "$(peer_address 1)")
        elif [ ! -d n1/raft ]; then
            beach -q cluster init n1
        fi

        : > "n$n.out"
        beach --db "n$n" serve "${options[@]}" > "n$n.out" 2> "n$n.log" &
        echo $! > "n$n.pid"
        disown # Otherwise, Bash would report the member's kill.
        retry test -s "n$n.out"
    done

    local running=0
    for n in 1 2 3; do
        ! is_running "$n" || running=$((running + 1))
    done
    if [ "$running" -eq 1 ] && [ -d n2/raft ]; then
        echo "only one member runs, which is no majority; run 'cluster start 1 2 3'" >&2
        exit 1
    fi

    for n in "$@"; do
        retry beach --db "n$n" scan
    done
    if [ "$running" -eq 3 ]; then
        retry beach --db n1 cluster status --caught-up
    fi
}

kill_members() {
    for n in "$@"; do
        if is_running "$n"; then
            kill -9 "$(< "n$n.pid")" 2> /dev/null || true
        fi
        rm -f "n$n.pid"
    done
}

is_in_first_log() {
    beach --db n1/raft scan | grep -F "put $1 = $2"
}

# A leader soon notices that it has lost its followers, and then refuses writes. This function
# therefore connects first, and sends a plain Redis command directly after the kills.
strand() {
    start_members 1 2 3
    retry beach --db n1 cluster transfer 1
    retry beach --db n1 cluster status --caught-up
    exec 3<> "/dev/tcp/127.0.0.1/$(sed -n '1s/.*://p' n1.out)"

    kill_members 2 3
    printf 'SET "%s" "%s"\r\n' "$1" "$2" >&3
    retry is_in_first_log "$1" "$2"
    kill_members 1

    local reply=
    read -r -t 5 reply <&3 2> /dev/null || true
    echo "the client got ${reply:-no answer}"
}

command -v ps > /dev/null || { echo "cluster.sh needs the program ps" >&2; exit 1; }
case ${1:-} in
    start) start_members "${@:2}" ;;
    kill) kill_members "${@:2}" ;;
    strand) strand "$2" "$3" ;;
    *) echo "usage: cluster.sh (start NUMBER... | kill NUMBER... | strand KEY VALUE)" >&2; exit 2 ;;
esac
