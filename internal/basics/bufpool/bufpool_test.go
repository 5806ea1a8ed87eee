package bufpool

import "testing"

func TestGet_Sizes(t *testing.T) {
	for _, n := range []int{0, 1, 512, 513, 1<<20 + 1, bytesMax, bytesMax + 1} {
		for range 3 {
			b := Get(n)
			if len(b.B) != n || cap(b.B) > max(n+n/4, bytesMin) {
				t.Errorf("Get(%d) has %d bytes, and room for %d", n, len(b.B), cap(b.B))
			}
			b.B = append(b.B, make([]byte, 700)...)
			Put(b)
		}
	}
}

// TestGet_LargeAmongSmall: large buffers are reused, however many small ones there are.
func TestGet_LargeAmongSmall(t *testing.T) {
	for range 100_000 {
		Put(Get(100))
	}
	const uses = 200
	made := map[*byte]bool{}
	for range uses {
		b := Get(64 << 10)
		made[&b.B[0]] = true
		Put(b)
	}
	if len(made) > uses/2 { // under the race detector a sync.Pool drops a quarter
		t.Errorf("%d uses of a large buffer allocated %d", uses, len(made))
	}
}
