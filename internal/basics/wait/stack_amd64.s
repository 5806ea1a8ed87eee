//go:build !purego

#include "textflag.h"

// The bytes of the callers' frames, and of the frames that the next append will add.
#define ABOVE 1344
#define BELOW 640

// func prefetchStack()
TEXT ·prefetchStack(SB), NOSPLIT, $0-0
	MOVQ SP, AX
	MOVQ $64, CX

callers:
	BYTE $0x0f; BYTE $0x0d; BYTE $0x0c; BYTE $0x08 // PREFETCHW (AX)(CX*1)
	ADDQ $64, CX
	CMPQ CX, $ABOVE
	JLT  callers
	MOVQ $-64, CX

callees:
	BYTE $0x0f; BYTE $0x0d; BYTE $0x0c; BYTE $0x08 // PREFETCHW (AX)(CX*1)
	SUBQ $64, CX
	CMPQ CX, $-BELOW
	JGT  callees
	RET
