package table

import (
	"maps"
	"math/rand/v2"
	"testing"
)

// TestIndex_AgreesWithMap compares random operations with a map. The digests are few and close together, so that searches
// are long and wrap around the end of a shard.
func TestIndex_AgreesWithMap(t *testing.T) {
	type identity struct {
		digest    Digest
		partition int
	}
	for seed := range uint64(20) {
		rng := rand.New(rand.NewPCG(seed, 0))
		digests := make([]Digest, 1+rng.IntN(300))
		for i := range digests {
			digests[i] = Digest{High: -rng.Uint64N(4) << 60, Low: uint16(rng.IntN(2)<<8 | rng.IntN(256))}
		}
		var x index
		model := map[identity]int64{}
		partitions := 1
		for step := range 3000 {
			id := identity{digests[rng.IntN(len(digests))], rng.IntN(partitions)}
			isGrowing := step/500%2 == 0
			switch n := rng.IntN(200); {
			case n == 0:
				partitions++
				x.widen(partitions)
			case n == 1:
				x.removeIf(func(at place) bool { return at.offset%3 == 0 })
				maps.DeleteFunc(model, func(_ identity, offset int64) bool { return offset%3 == 0 })
			case (n < 170) == isGrowing:
				model[id] = rng.Int64N(2) * (offsetLimit(64) - 1 - rng.Int64N(9))
				x.put(id.digest, place{id.partition, model[id]})
			default:
				delete(model, id)
				x.remove(id.digest, id.partition)
			}
			if x.count != len(model) {
				t.Fatalf("seed %d, step %d: the index counts %d entries, want %d", seed, step, x.count, len(model))
			}
			if step%25 != 0 {
				continue
			}
			got := map[identity]int64{}
			for _, d := range digests {
				for _, at := range x.find(nil, d) {
					got[identity{d, at.partition}] = at.offset
				}
			}
			if !maps.Equal(got, model) {
				t.Fatalf("seed %d, step %d: the index has\n%v, want\n%v", seed, step, got, model)
			}
		}
	}
}

func TestIndex_MemoryFollowsKeys(t *testing.T) {
	const keys = 200_000
	var x index
	digest := func(n int) Digest { return DigestOf([]byte{byte(n), byte(n >> 8), byte(n >> 16)}) }
	for n := range keys {
		x.put(digest(n), place{0, int64(n)})
		if each := x.slots * slotBytes / x.count; n >= keys/4 && each > 30 {
			t.Fatalf("each of %d keys takes %d bytes, want at most 30", x.count, each)
		}
	}
	for n := range keys {
		x.remove(digest(n), 0)
	}
	if bytes := x.slots * slotBytes; x.count != 0 || bytes > 128<<10 {
		t.Errorf("after all keys were removed, %d entries take %d bytes", x.count, bytes)
	}
}
