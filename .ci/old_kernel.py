#!/usr/bin/env python3
"""`old_kernel.py PROGRAM ARGUMENT...` runs a program with the system calls of Linux 3.10 on x86-64.

A seccomp filter makes later calls fail, and O_TMPFILE too, with that kernel's errors. The other
flags of a call still work.
"""

import ctypes
import errno
import os
import platform
import struct
import sys

SYS_OPEN = 2
SYS_OPENAT = 257
# finit_module is the last call of Linux 3.10.
LAST_CALL = 313
# The bit that O_TMPFILE adds to O_DIRECTORY.
TMPFILE_BIT = os.O_TMPFILE & ~os.O_DIRECTORY

PR_SET_SECCOMP = 22
PR_SET_NO_NEW_PRIVS = 38
SECCOMP_MODE_FILTER = 2
ALLOW = 0x7FFF0000
FAIL = 0x00050000

# Classic BPF instructions, and offsets in struct seccomp_data.
LOAD, IF_EQUAL, IF_GREATER, IF_SET, RETURN = 0x20, 0x15, 0x25, 0x45, 0x06
NUMBER, SECOND_ARGUMENT, THIRD_ARGUMENT = 0, 24, 32


def instruction(code: int, value: int, else_skip: int = 0) -> bytes:
    return struct.pack("HBBI", code, 0, else_skip, value)


def without_tmpfile(call: int, flags: int) -> list[bytes]:
    return [
        instruction(LOAD, NUMBER),
        instruction(IF_EQUAL, call, else_skip=3),
        instruction(LOAD, flags),
        instruction(IF_SET, TMPFILE_BIT, else_skip=1),
        instruction(RETURN, FAIL | errno.EISDIR),
    ]


def install_filter() -> None:
    instructions = [
        instruction(LOAD, NUMBER),
        instruction(IF_GREATER, LAST_CALL, else_skip=1),
        instruction(RETURN, FAIL | errno.ENOSYS),
        *without_tmpfile(SYS_OPEN, SECOND_ARGUMENT),
        *without_tmpfile(SYS_OPENAT, THIRD_ARGUMENT),
        instruction(RETURN, ALLOW),
    ]
    code = ctypes.create_string_buffer(b"".join(instructions))
    program = struct.pack("HP", len(instructions), ctypes.addressof(code))

    prctl = ctypes.CDLL(None, use_errno=True).prctl
    if prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) or prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, program):
        sys.exit(f"old_kernel: failed to install the filter: {os.strerror(ctypes.get_errno())}")


if __name__ == "__main__":
    if platform.machine() != "x86_64":
        sys.exit("old_kernel: the filter has the call numbers of x86-64; use make test-arm64")
    install_filter()
    os.execv(sys.argv[1], sys.argv[1:])
