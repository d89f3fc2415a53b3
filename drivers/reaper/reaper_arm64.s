#include "textflag.h"

#define SYS_read 63
#define SYS_write 64
#define SYS_signalfd4 74
#define SYS_exit_group 94
#define SYS_setitimer 103
#define SYS_kill 129
#define SYS_rt_sigprocmask 135
#define SYS_setsid 157
#define SYS_clone 220
#define SYS_execve 221
#define SYS_wait4 260

// func code() *[codeSize]byte
TEXT ·code(SB), NOSPLIT, $0-8
	MOVD $·program(SB), R0
	MOVD R0, ret+0(FP)
	RET

// The same as reaper_amd64.s, which has the details: R19 is the start of the stack, R20 the command's process, and
// R25 the exit code after a message.
TEXT ·program(SB), NOSPLIT|NOFRAME, $0-0
	MOVD RSP, R19
	MOVD $126, R25
	MOVD $-1, R0
	MOVD R0, -8(R19)
	MOVD $2, R0 // SIG_SETMASK
	SUB  $8, R19, R1
	SUB  $16, R19, R2
	MOVD $8, R3
	MOVD $SYS_rt_sigprocmask, R8
	SVC
	MOVD $-1, R0
	SUB  $8, R19, R1
	MOVD $8, R2
	MOVD $0x80000, R3 // SFD_CLOEXEC
	MOVD $SYS_signalfd4, R8
	SVC
	MOVD R0, R24
	CMP  $0, R0
	BLT  broken
	MOVD $17, R0 // SIGCHLD
	MOVD $0, R1
	MOVD $0, R2
	MOVD $0, R3
	MOVD $0, R4
	MOVD $SYS_clone, R8
	SVC
	MOVD R0, R20
	CMP  $0, R0
	BEQ  child
	BLT  broken

wait:
	MOVD R24, R0
	SUB  $152, R19, R1
	MOVD $128, R2
	MOVD $SYS_read, R8
	SVC
	CMP  $128, R0
	BNE  wait
	MOVWU -152(R19), R1
	CMP  $17, R1 // SIGCHLD
	BEQ  reap
	MOVD R20, R0
	MOVD $SYS_kill, R8
	SVC
	B    wait

reap:
	MOVD $-1, R0
	SUB  $24, R19, R1
	MOVD $1, R2 // WNOHANG
	MOVD $0, R3
	MOVD $SYS_wait4, R8
	SVC
	CMP  $0, R0
	BLE  wait
	CMP  R20, R0
	BNE  reap
	MOVWU -24(R19), R1
	LSR  $8, R1, R0
	AND  $0x7f, R1, R1 // the signal that ended it
	CBNZ R1, killed
	CBNZ R0, exit
	MOVD 32(R19), R1
	MOVBU (R1), R1
	CBZ  R1, exit
	MOVD $55, R1
	MOVD R1, -184(R19)
	MOVD ZR, -176(R19)
	MOVD $5, R1
	MOVD R1, -168(R19)
	MOVD ZR, -160(R19)
	SUB  $184, R19, R1 // R0 is ITIMER_REAL
	MOVD $0, R2
	MOVD $SYS_setitimer, R8
	SVC
	MOVD $-1, R25

linger:
	NEG  R20, R0
	MOVD $0, R1
	MOVD $1, R2 // WNOHANG
	MOVD $0, R3
	MOVD $SYS_wait4, R8
	SVC
	CMP  $0, R0
	MOVD $0, R0
	BLT  exit
	BGT  linger
	MOVD R24, R0
	SUB  $152, R19, R1
	MOVD $128, R2
	MOVD $SYS_read, R8
	SVC
	CMP  $128, R0
	BNE  linger
	MOVWU -152(R19), R1
	CMP  $17, R1 // SIGCHLD
	BEQ  linger
	CMP  $14, R1 // SIGALRM
	BNE  killed
	ADD  $1, R25
	ADD  R25<<3, R19, R1
	MOVD 32(R1), R1
	B    say

killed:
	ADD  $128, R1, R0
	B    exit

child:
	MOVD $SYS_setsid, R8
	SVC
	MOVD $2, R0 // SIG_SETMASK
	SUB  $16, R19, R1
	MOVD $0, R2
	MOVD $8, R3
	MOVD $SYS_rt_sigprocmask, R8
	SVC
	ADD  $48, R19, R21 // the next path to try, in argv
	MOVD R21, R22      // the command, in argv

command:
	MOVD  (R22), R0
	ADD   $8, R22
	MOVBU (R0), R1
	CBNZ  R1, command
	MOVD  (R19), R0
	ADD   R0<<3, R19, R23
	ADD   $16, R23 // the environment, after argv

try:
	MOVD  (R21), R0
	ADD   $8, R21
	MOVBU (R0), R1
	CBZ   R1, broken
	MOVD  R22, R1
	MOVD  R23, R2
	MOVD  $SYS_execve, R8
	SVC
	CMN   $8, R0 // ENOEXEC
	BNE   try
	MOVD  16(R19), R1
	B     say

broken:
	MOVD 24(R19), R1

say:
	MOVD $0, R2

length:
	ADD   $1, R2
	MOVBU (R1)(R2), R3
	CBNZ  R3, length
	MOVD  $2, R0 // stderr
	MOVD  $SYS_write, R8
	SVC
	MOVD  R25, R0
	CBZ   R0, linger

exit:
	MOVD $SYS_exit_group, R8
	SVC
	BRK
