//go:build !purego

package crc32c

func cpuid(leaf uint32) (eax, ebx, ecx uint32)
func xgetbv() uint32

// wide reports whether the processor has VPCLMULQDQ, which multiplies 32 bytes at a time. If it has
// not, fold and foldCopy jump to foldNarrow and foldCopyNarrow.
//
//lint:ignore U1000 the assembly reads it
var wide = func() bool {
	const vpclmulqdq = 1 << 10
	_, _, c := cpuid(7)
	return canFold() && c&vpclmulqdq != 0
}()

//lint:ignore U1000 the assembly jumps to it
func foldNarrow(crc uint32, p []byte) uint32

//lint:ignore U1000 the assembly jumps to it
func foldCopyNarrow(crc uint32, dst, src []byte) uint32

// canFold reports whether the processor has SSE 4.2, PCLMULQDQ and AVX2, and the system saves their
// registers.
func canFold() bool {
	const (
		basic     = 1<<1 | 1<<20 | 1<<27 | 1<<28 // PCLMULQDQ, SSE 4.2, OSXSAVE, AVX
		registers = 1<<1 | 1<<2                  // XMM, YMM
		avx2      = 1 << 5
	)
	leaves, _, _ := cpuid(0)
	if _, _, c := cpuid(1); leaves < 7 || c&basic != basic || xgetbv()&registers != registers {
		return false
	}
	_, b, _ := cpuid(7)
	return b&avx2 != 0
}
