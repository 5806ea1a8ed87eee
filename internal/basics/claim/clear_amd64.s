//go:build !purego && !race

#include "textflag.h"

// On amd64, no store becomes visible before an earlier load or store.

// func clearInOrder(p *atomic.Uint32)
TEXT ·clearInOrder(SB), NOSPLIT, $0-8
	MOVQ p+0(FP), AX
	MOVL $0, (AX)
	RET
