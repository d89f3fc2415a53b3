#include "textflag.h"

#define SYS_read 0
#define SYS_write 1
#define SYS_rt_sigprocmask 14
#define SYS_setitimer 38
#define SYS_fork 57
#define SYS_execve 59
#define SYS_wait4 61
#define SYS_kill 62
#define SYS_setsid 112
#define SYS_exit_group 231
#define SYS_signalfd4 289

// func code() *[codeSize]byte
TEXT ·code(SB), NOSPLIT, $0-8
	LEAQ ·program(SB), AX
	MOVQ AX, ret+0(FP)
	RET

// The reaper starts with a stack of argc, argv and the environment. argv comes from Args: its own path, four messages,
// the paths to try, an empty string, and the command. All signals are blocked, so that nothing else writes below the stack, where
// it keeps the set of all signals at -8(BX), the set that was blocked before at -16(BX), a child's status at -24(BX),
// a signal at -152(BX), and a timer at -184(BX). R14 is the exit code after a message, or 0 to keep waiting.
TEXT ·program(SB), NOSPLIT|NOFRAME, $0-0
	MOVQ SP, BX
	MOVL $126, R14
	MOVQ $-1, AX
	MOVQ AX, -8(BX)
	MOVL $2, DI // SIG_SETMASK
	LEAQ -8(BX), SI
	LEAQ -16(BX), DX
	MOVL $8, R10
	MOVL $SYS_rt_sigprocmask, AX
	SYSCALL
	MOVQ $-1, DI
	LEAQ -8(BX), SI
	MOVL $8, DX
	MOVL $0x80000, R10 // SFD_CLOEXEC
	MOVL $SYS_signalfd4, AX
	SYSCALL
	MOVQ AX, R13
	CMPQ AX, $0
	JLT  broken
	MOVL $SYS_fork, AX
	SYSCALL
	MOVQ AX, R12 // the command's process
	CMPQ AX, $0
	JEQ  child
	JLT  broken

wait:
	MOVQ R13, DI
	LEAQ -152(BX), SI
	MOVL $128, DX // a signalfd_siginfo, which begins with the signal
	MOVL $SYS_read, AX
	SYSCALL
	CMPQ AX, $128
	JNE  wait
	MOVL -152(BX), SI
	CMPL SI, $17 // SIGCHLD
	JEQ  reap
	MOVQ R12, DI
	MOVL $SYS_kill, AX
	SYSCALL
	JMP  wait

reap:
	MOVQ $-1, DI
	LEAQ -24(BX), SI
	MOVL $1, DX // WNOHANG
	XORL R10, R10
	MOVL $SYS_wait4, AX
	SYSCALL
	CMPQ AX, $0
	JLE  wait
	CMPQ AX, R12
	JNE  reap
	MOVL -24(BX), AX
	MOVL AX, DI
	SHRL $8, DI
	ANDL $0x7f, AX // the signal that ended it
	JNE  killed
	CMPL DI, $0
	JNE  exit
	MOVQ 32(BX), AX
	CMPB (AX), $0
	JEQ  exit
	MOVQ $55, -184(BX) // seconds from the notice to the error
	MOVQ $0, -176(BX)
	MOVQ $5, -168(BX)  // seconds until the notice
	MOVQ $0, -160(BX)
	LEAQ -184(BX), SI  // DI is ITIMER_REAL
	XORL DX, DX
	MOVL $SYS_setitimer, AX
	SYSCALL
	MOVQ $-1, R14

linger: // for the command's process group
	MOVQ R12, DI
	NEGQ DI
	XORL SI, SI
	MOVL $1, DX // WNOHANG
	XORL R10, R10
	MOVL $SYS_wait4, AX
	SYSCALL
	XORL DI, DI
	CMPQ AX, $0
	JLT  exit
	JGT  linger
	MOVQ R13, DI
	LEAQ -152(BX), SI
	MOVL $128, DX
	MOVL $SYS_read, AX
	SYSCALL
	CMPQ AX, $128
	JNE  linger
	MOVL -152(BX), AX
	CMPL AX, $17 // SIGCHLD
	JEQ  linger
	CMPL AX, $14 // SIGALRM
	JNE  killed
	ADDQ $1, R14
	MOVQ 32(BX)(R14*8), SI
	JMP  say

killed:
	LEAL 128(AX), DI
	JMP  exit

child:
	MOVL $SYS_setsid, AX
	SYSCALL
	MOVL $2, DI // SIG_SETMASK
	LEAQ -16(BX), SI
	XORL DX, DX
	MOVL $8, R10
	MOVL $SYS_rt_sigprocmask, AX
	SYSCALL
	LEAQ 48(BX), R8 // the next path to try, in argv
	MOVQ R8, R9     // the command, in argv

command:
	MOVQ (R9), AX
	ADDQ $8, R9
	CMPB (AX), $0
	JNE  command
	MOVQ (BX), AX
	LEAQ 16(BX)(AX*8), R12 // the environment, after argv

try:
	MOVQ (R8), DI
	ADDQ $8, R8
	CMPB (DI), $0
	JEQ  broken
	MOVQ R9, SI
	MOVQ R12, DX
	MOVL $SYS_execve, AX
	SYSCALL
	CMPQ AX, $-8 // ENOEXEC
	JNE  try
	MOVQ 16(BX), SI
	JMP  say

broken:
	MOVQ 24(BX), SI

say:
	XORL DX, DX

length:
	ADDQ $1, DX
	CMPB (SI)(DX*1), $0
	JNE  length
	MOVL $2, DI // stderr
	MOVL $SYS_write, AX
	SYSCALL
	MOVL R14, DI
	CMPL DI, $0
	JEQ  linger

exit:
	MOVL $SYS_exit_group, AX
	SYSCALL
	INT  $3
