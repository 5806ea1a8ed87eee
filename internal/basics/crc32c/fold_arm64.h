// The body of fold and foldCopy. R0: the checksum, R1: the input, R2: its length. KEEP64 and KEEP
// store what was read at R3, or do nothing.

	MVNW R0, R0
	CMP  $128, R2
	BLO  words

	MOVD   $·multipliers(SB), R4
	VLD1.P 64(R1), [V0.B16, V1.B16, V2.B16, V3.B16]
	KEEP64(V0, V1, V2, V3)
	FMOVS  R0, F5
	VEOR   V5.B16, V0.B16, V0.B16
	FMOVQ  64(R4), F4
	SUB    $64, R2

loop64:
	VLD1.P 64(R1), [V16.B16, V17.B16, V18.B16, V19.B16]
	KEEP64(V16, V17, V18, V19)
	MOVE(V0, V16, V0)
	MOVE(V1, V17, V1)
	MOVE(V2, V18, V2)
	MOVE(V3, V19, V3)
	SUB    $64, R2
	CMP    $64, R2
	BHS    loop64

	FMOVQ   48(R4), F4
	MOVE(V0, V3, V3)
	FMOVQ   32(R4), F4
	MOVE(V1, V3, V3)
	FMOVQ   16(R4), F4
	MOVE(V2, V3, V3)
	VMOV    V3.D[0], R5
	VMOV    V3.D[1], R6
	MOVW    ZR, R0
	CRC32CX R5, R0
	CRC32CX R6, R0
	B       words

loop:
	SCALAR(MOVD.P, MOVD.P, CRC32CX, 8)
	SCALAR(MOVD.P, MOVD.P, CRC32CX, 8)
	SUB $16, R2

words:
	CMP $16, R2
	BHS loop

	TBZ $3, R2, rest4
	SCALAR(MOVD.P, MOVD.P, CRC32CX, 8)

rest4:
	TBZ $2, R2, rest2
	SCALAR(MOVWU.P, MOVW.P, CRC32CW, 4)

rest2:
	TBZ $1, R2, rest1
	SCALAR(MOVHU.P, MOVH.P, CRC32CH, 2)

rest1:
	TBZ $0, R2, done
	SCALAR(MOVBU.P, MOVB.P, CRC32CB, 1)

done:
	MVNW R0, R0
