"""Process file descriptors on every build of Python, for the process substrate and the CLI.

A pidfd pins a process, so that a signal cannot reach another process that has reused its pid. Portable builds of
Python, such as conda-forge's, are compiled against kernel headers without these calls, and make them through libc.
"""

import ctypes
import os
import signal

_SYS_PIDFD_SEND_SIGNAL = 424  # numbers from 424 on are shared by x86, ARM, RISC-V, PowerPC and s390
_SYS_PIDFD_OPEN = 434


def pidfd_open(pid: int) -> int:
    """Return a descriptor that pins the process. Raises OSError, with ENOSYS before Linux 5.3."""
    if hasattr(os, "pidfd_open"):
        return os.pidfd_open(pid)
    return _system_call(_SYS_PIDFD_OPEN, pid, 0)


def pidfd_send_signal(pidfd: int, number: int, flags: int = 0) -> None:
    """Signal the process that the descriptor pins. Raises OSError."""
    if hasattr(signal, "pidfd_send_signal"):
        signal.pidfd_send_signal(pidfd, number, None, flags)
    else:
        _system_call(_SYS_PIDFD_SEND_SIGNAL, pidfd, number, 0, flags)


def _system_call(*arguments: int) -> int:
    libc = ctypes.CDLL(None, use_errno=True)
    result: int = libc.syscall(*map(ctypes.c_long, arguments))
    if result < 0:
        code = ctypes.get_errno()
        raise OSError(code, os.strerror(code))
    return result
