//go:build !purego

#include "textflag.h"

// BY is the multipliers for a distance in bytes.
#define BY(bytes) ·multipliers+bytes(SB)

// MOVE sets to = from, moved on by the multipliers in by, plus add. It changes from and spare.
#define MOVE(from, add, to, by, spare) \
	VPCLMULQDQ $0x00, by, from, spare; \
	VPCLMULQDQ $0x11, by, from, from; \
	VPXOR      spare, add, spare; \
	VPXOR      spare, from, to

// WIDE is MOVE for 32 bytes and the multipliers in Y4. low is the lower half of from.
#define WIDE(from, low, add, to) MOVE(from, add, to, Y4, Y5)

// NARROW is WIDE for a processor that multiplies only 16 bytes at a time.
// With X registers, the instruction VPCLMULQDQ needs only the features PCLMULQDQ and AVX.
#define NARROW(from, low, add, to) \
	VEXTRACTI128 $1, from, X9; \
	VPCLMULQDQ   $0x00, X4, low, X5; \
	VPCLMULQDQ   $0x11, X4, low, low; \
	VPCLMULQDQ   $0x00, X4, X9, X10; \
	VPCLMULQDQ   $0x11, X4, X9, X9; \
	VPXOR        X5, low, low; \
	VPXOR        X10, X9, X9; \
	VINSERTI128  $1, X9, from, from; \
	VPXOR        from, add, to

// UNIT sets to to 32 bytes that leave the same remainder as the checksum in AX and 64 bytes of the
// input. The first half goes through the instruction for CRC-32C, which runs beside the
// multiplications and is as fast, and its checksum is added to the start of the second.
#define UNIT(to, at) \
	CRC32Q  (at)(SI), AX; \
	CRC32Q  (at+8)(SI), AX; \
	CRC32Q  (at+16)(SI), AX; \
	CRC32Q  (at+24)(SI), AX; \
	VMOVD   AX, X7; \
	VMOVDQU (at+32)(SI), to; \
	COPY(at); \
	KEEP(VMOVDQU, to, at+32); \
	VPXOR   Y7, to, to

// TAKE moves a sum on by Y4, and adds 64 bytes of the input.
#define TAKE(sum, low, at) \
	XORL AX, AX; \
	UNIT(Y6, at); \
	STEP(sum, low, Y6, sum)

// SCALAR adds up to 8 bytes of the input to the checksum.
#define SCALAR(mov, crc, at) \
	mov at(SI), DX; \
	KEEP(mov, DX, at); \
	crc DX, AX

#define KEEP(mov, register, at)
#define COPY(at)

// A reader checks batch after batch in a mapped file, and the processor's own prefetcher stops at
// the end of each page. A prefetch beyond the input never faults.
#define AHEAD PREFETCHT0 2304(SI); PREFETCHT0 2368(SI); PREFETCHT0 2432(SI); PREFETCHT0 2496(SI)
#define ADVANCE(n) ADDQ $n, SI; SUBQ $n, CX

// func fold(crc uint32, p []byte) uint32
TEXT ·fold(SB), NOSPLIT, $0-36
	CMPB ·wide(SB), $0
	JNE  2(PC)
	JMP  ·foldNarrow(SB)
	MOVL crc+0(FP), AX
	MOVQ p_base+8(FP), SI
	MOVQ p_len+16(FP), CX
#define STEP(from, low, add, to) WIDE(from, low, add, to)
#include "fold_amd64.h"
#undef STEP
	MOVL AX, ret+32(FP)
	RET

// func foldNarrow(crc uint32, p []byte) uint32
TEXT ·foldNarrow(SB), NOSPLIT, $0-36
	MOVL crc+0(FP), AX
	MOVQ p_base+8(FP), SI
	MOVQ p_len+16(FP), CX
#define STEP(from, low, add, to) NARROW(from, low, add, to)
#include "fold_amd64.h"
#undef STEP
	MOVL AX, ret+32(FP)
	RET

#undef KEEP
#undef COPY
#undef AHEAD
#define AHEAD
#undef ADVANCE
#define KEEP(mov, register, at) mov register, (at)(DI)
#define COPY(at) VMOVDQU (at)(SI), Y8; VMOVDQU Y8, (at)(DI)
#define ADVANCE(n) ADDQ $n, SI; ADDQ $n, DI; SUBQ $n, CX

// func foldCopy(crc uint32, dst, src []byte) uint32
TEXT ·foldCopy(SB), NOSPLIT, $0-60
	CMPB ·wide(SB), $0
	JNE  2(PC)
	JMP  ·foldCopyNarrow(SB)
	MOVL crc+0(FP), AX
	MOVQ dst_base+8(FP), DI
	MOVQ src_base+32(FP), SI
	MOVQ src_len+40(FP), CX
#define STEP(from, low, add, to) WIDE(from, low, add, to)
#include "fold_amd64.h"
#undef STEP
	MOVL AX, ret+56(FP)
	RET

// func foldCopyNarrow(crc uint32, dst, src []byte) uint32
TEXT ·foldCopyNarrow(SB), NOSPLIT, $0-60
	MOVL crc+0(FP), AX
	MOVQ dst_base+8(FP), DI
	MOVQ src_base+32(FP), SI
	MOVQ src_len+40(FP), CX
#define STEP(from, low, add, to) NARROW(from, low, add, to)
#include "fold_amd64.h"
#undef STEP
	MOVL AX, ret+56(FP)
	RET

// func cpuid(leaf uint32) (eax, ebx, ecx uint32)
TEXT ·cpuid(SB), NOSPLIT, $0-20
	MOVL leaf+0(FP), AX
	XORL CX, CX
	CPUID
	MOVL AX, eax+8(FP)
	MOVL BX, ebx+12(FP)
	MOVL CX, ecx+16(FP)
	RET

// func xgetbv() uint32
TEXT ·xgetbv(SB), NOSPLIT, $0-4
	XORL CX, CX
	XGETBV
	MOVL AX, ret+0(FP)
	RET
