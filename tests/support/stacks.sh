#!/bin/sh
# stacks.sh PID: prints where the threads of a process and of its children are, before a test kills it.
# The kernel's view comes first: gdb cannot attach to a process that LeakSanitizer traces.
# shellcheck disable=SC2013 # a list of words
for pid in "$1" $(cat /proc/"$1"/task/*/children 2>/dev/null); do
    echo "the threads of process $pid:"
    for task in /proc/"$pid"/task/*; do
        echo "${task##*/} $(grep -E '^(Name|State|TracerPid)' "$task/status" | tr '\n\t' '  ')in $(cat "$task/wchan")"
        cat "$task/stack" 2>/dev/null
    done
    timeout -s KILL 60 gdb -nx -q -batch -iex 'set debuginfod enabled off' -p "$pid" -ex 'thread apply all backtrace' </dev/null
done 2>&1
