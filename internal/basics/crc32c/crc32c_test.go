package crc32c

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// eachPath runs test with the vector instructions, if there are any, and with the fallback.
func eachPath(t *testing.T, test func(t *testing.T)) {
	if folds {
		t.Run("folded", test)
		folds = false
		defer func() { folds = true }()
	}
	t.Run("fallback", test)
}

func random(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{1}).Read(b) // it never fails
	return b
}

// TestSum_Known has the examples of RFC 3720, B.4, and the usual check value.
func TestSum_Known(t *testing.T) {
	eachPath(t, func(t *testing.T) {
		for text, want := range map[string]uint32{
			"": 0, "123456789": 0xe3069283, strings.Repeat("\x00", 32): 0x8a9136aa, strings.Repeat("\xff", 32): 0x62a8ab43,
		} {
			if got := Sum([]byte(text)); got != want {
				t.Errorf("%q: %08x, want %08x", text, got, want)
			}
		}
	})
}

// TestUpdate_LengthsAndAlignments compares with the standard library every length that reaches
// another sequence of loops, at every alignment of input and copy. No byte beside the copy changes.
func TestUpdate_LengthsAndAlignments(t *testing.T) {
	const alignments = 64
	data := random(1<<20 + 2*alignments)
	lengths := []int{4095, 4096, 16384 + 61, 1<<20 - 1}
	for n := range 1100 {
		lengths = append(lengths, n)
	}
	eachPath(t, func(t *testing.T) {
		for _, n := range lengths {
			to := make([]byte, n+2*alignments)
			for at := range alignments {
				src, crc, toAt := data[at:][:n], uint32(n*at)*0x9e3779b9, (5*at+n)%alignments
				want := crc32.Update(crc, table, src)
				if got := Update(crc, src); got != want {
					t.Fatalf("%d bytes at %d: %08x, want %08x", n, at, got, want)
				}
				if got := Copy(crc, to[toAt:], src); got != want || !bytes.Equal(to[toAt:][:n], src) {
					t.Fatalf("copy of %d bytes from %d to %d: %08x, want %08x and the same bytes", n, at, toAt, got, want)
				}
				clear(to[toAt:][:n])
				if bytes.Count(to, []byte{0}) != len(to) {
					t.Fatalf("copy of %d bytes from %d to %d wrote beside them", n, at, toAt)
				}
			}
		}
	})
}

// TestUpdate_ReadsNothingElse has the input touch pages that cannot be read, at either end.
func TestUpdate_ReadsNothingElse(t *testing.T) {
	size := os.Getpagesize()
	pages, err := unix.Mmap(-1, 0, 3*size, unix.PROT_NONE, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Munmap(pages)
	page := pages[size : 2*size]
	if err := unix.Mprotect(page, unix.PROT_READ|unix.PROT_WRITE); err != nil {
		t.Fatal(err)
	}
	copy(page, random(size))
	for n := range 700 {
		for _, src := range [][]byte{page[:n], page[size-n:]} {
			if want := crc32.Checksum(src, table); Sum(src) != want || Copy(0, make([]byte, n), src) != want {
				t.Fatalf("%d bytes: want %08x", n, want)
			}
		}
	}
}

func BenchmarkSum(b *testing.B) {
	for _, n := range []int{140, 1 << 10, 16 << 10} {
		src, dst := random(n), make([]byte, n)
		for _, way := range []struct {
			name string
			sum  func() uint32
		}{
			{"standard", func() uint32 { return crc32.Checksum(src, table) }},
			{"folded", func() uint32 { return Sum(src) }},
			{"standard+copy", func() uint32 { copy(dst, src); return crc32.Checksum(src, table) }},
			{"fused", func() uint32 { return Copy(0, dst, src) }},
		} {
			b.Run(fmt.Sprintf("bytes=%d/way=%s", n, way.name), func(b *testing.B) {
				b.SetBytes(int64(n))
				for b.Loop() {
					way.sum()
				}
			})
		}
	}
}
