#!/bin/sh
# hardened.sh FILE...: each program or library has the protections that docs/internals/platforms.md lists.
status=0

# has WHAT PATTERN TOOL...
has() {
    what=$1 pattern=$2
    shift 2
    "$@" "$file" | grep -Eq "$pattern" || {
        echo "FAILED  $file lacks $what"
        status=1
    }
}

for file; do
    has "position-independent code" 'Type: +DYN' readelf -h
    has RELRO GNU_RELRO readelf -lW
    has "immediate binding" BIND_NOW readelf -d
    has "a stack that cannot be executed" 'GNU_STACK.* RW ' readelf -lW
    # Functions of our own, since a static program has the C library's, too.
    has "a stack protector" __stack_chk_fail objdump --disassemble=rb_ring_create
    # With Clang, the C library of Debian 13 makes the checked call in a function of its own.
    has "fortified calls" 'printf_chk|printf.*pass_dynamic_object_size' objdump --disassemble=rb_ring_create
    has "branch targets" 'endbr64|bti|paciasp' objdump --disassemble=rb_ring_create
    has "stack probes" 'or[bq] +.0x0,\(%rsp\)|movq +.0x0,\(%rsp\)|str.xzr, \[sp' objdump --disassemble=rb_conn_violation
done
exit "$status"
