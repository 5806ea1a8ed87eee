package broker

import "testing"

// TestResponseBuffers_RareLargeResponse goes on until the pool has adapted to the usual size.
func TestResponseBuffers_RareLargeResponse(t *testing.T) {
	var buffers responseBuffers
	content, made := make([]byte, 300<<10), 0
	const rounds = 100_000
	for i := range rounds {
		size := 100
		if i%100 == 0 {
			size = len(content)
		}
		b, pool := buffers.get(size)
		if size < len(content) && cap(b.B) > 4*freeBytes {
			t.Fatalf("a small response holds %d bytes", cap(b.B))
		}
		if size == len(content) && b.B[:1][0] == 0 {
			made++
		}
		content[0] = 1
		b.B = append(b.B, content[:size]...)
		pool.Put(b)
	}
	if made > rounds/100/2 { // the race detector makes pools drop a quarter
		t.Errorf("%d of %d large responses got a new buffer", made, rounds/100)
	}
}
