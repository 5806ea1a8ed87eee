//go:build !purego

#include "textflag.h"

// MOVE sets to = from, moved on by the multipliers in V4, plus add. It changes from and V5.
#define MOVE(from, add, to) \
	VPMULL  V4.D1, from.D1, V5.Q1; \
	VPMULL2 V4.D2, from.D2, from.Q1; \
	VEOR    V5.B16, add.B16, V5.B16; \
	VEOR    V5.B16, from.B16, to.B16

// SCALAR adds n bytes of the input to the checksum.
#define SCALAR(load, store, crc, n) \
	load n(R1), R5; \
	KEEP(store, n); \
	crc R5, R0

#define KEEP64(a, b, c, d)
#define KEEP(store, n)

// func fold(crc uint32, p []byte) uint32
TEXT ·fold(SB), NOSPLIT, $0-36
	MOVWU crc+0(FP), R0
	MOVD  p_base+8(FP), R1
	MOVD  p_len+16(FP), R2
#include "fold_arm64.h"
	MOVW R0, ret+32(FP)
	RET

#undef KEEP64
#undef KEEP
#define KEEP64(a, b, c, d) VST1.P [a.B16, b.B16, c.B16, d.B16], 64(R3)
#define KEEP(store, n) store R5, n(R3)

// func foldCopy(crc uint32, dst, src []byte) uint32
TEXT ·foldCopy(SB), NOSPLIT, $0-60
	MOVWU crc+0(FP), R0
	MOVD  dst_base+8(FP), R3
	MOVD  src_base+32(FP), R1
	MOVD  src_len+40(FP), R2
#include "fold_arm64.h"
	MOVW R0, ret+56(FP)
	RET
