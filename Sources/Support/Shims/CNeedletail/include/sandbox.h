// The system calls that a seccomp filter may kill the process for, because systemd's @system-service lacks them.
#pragma once

#define NT_SYS_CACHESTAT 451

#define NT_CALL_MINCORE 1
#define NT_CALL_CACHESTAT 2

/// Whether the calling thread may make this call: 1 or 0. A thread asks the kernel once, and then keeps the answer.
int nt_may_call(int call);

/// Makes the calling thread ask again, because the program may install a filter at any time. Makes no system call.
void nt_forget_filters(void);
