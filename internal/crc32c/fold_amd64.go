//go:build !purego

package crc32c

func cpuid(leaf uint32) (eax, ebx, ecx uint32)
func xgetbv() uint32

// canFold reports whether the processor has SSE 4.2, AVX2 and VPCLMULQDQ, and the system saves their
// registers.
func canFold() bool {
	const (
		basic      = 1<<1 | 1<<20 | 1<<27 | 1<<28 // PCLMULQDQ, SSE 4.2, OSXSAVE, AVX
		registers  = 1<<1 | 1<<2                  // XMM, YMM
		avx2       = 1 << 5
		vpclmulqdq = 1 << 10
	)
	leaves, _, _ := cpuid(0)
	if _, _, c := cpuid(1); leaves < 7 || c&basic != basic || xgetbv()&registers != registers {
		return false
	}
	_, b, c := cpuid(7)
	return b&avx2 != 0 && c&vpclmulqdq != 0
}
