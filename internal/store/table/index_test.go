package table

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

// TestIndex_AgreesWithMap compares random operations with a map. The digests are few and close together, so that searches
// are long and reach the end of a shard.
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
				x.put(id.digest, entryAt(id.partition, model[id]))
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
					if at != entryAt(at.partition, at.offset) {
						t.Fatalf("seed %d, step %d: the entry %v has another hint", seed, step, at)
					}
				}
			}
			if !maps.Equal(got, model) {
				t.Fatalf("seed %d, step %d: the index has\n%v, want\n%v", seed, step, got, model)
			}
		}
	}
}

// entryAt returns an entry whose hint follows from its place.
func entryAt(partition int, offset int64) entry {
	return entry{place{partition, offset}, hint{uint32(partition), uint32(offset)}}
}

func digestOfNumber(n int) Digest { return DigestOf([]byte{byte(n), byte(n >> 8), byte(n >> 16)}) }

func TestIndex_MemoryFollowsKeys(t *testing.T) {
	const keys = 200_000
	var x index
	for n := range keys {
		x.put(digestOfNumber(n), entryAt(0, int64(n)))
		if each := x.slots * slotBytes / x.count; n >= keys/4 && each > 32 {
			t.Fatalf("each of %d keys takes %d bytes, want at most 32", x.count, each)
		}
	}
	for n := range keys {
		x.remove(digestOfNumber(n), 0)
	}
	if bytes := x.slots * slotBytes; x.count != 0 || bytes > 128<<10 {
		t.Errorf("after all keys were removed, %d entries take %d bytes", x.count, bytes)
	}
}

// TestIndex_QueuesAgreeWithMap also checks that repeated keys do not pile up in the queues.
func TestIndex_QueuesAgreeWithMap(t *testing.T) {
	const partitions = 3
	for _, keys := range []int{1, 3000, 50_000} {
		rng := rand.New(rand.NewPCG(uint64(keys), 0))
		var x index
		x.widen(partitions)
		model := map[[2]int]entry{} // by key and partition
		for offset := range int64(400_000) {
			key, e := rng.IntN(keys), entryAt(rng.IntN(partitions), offset)
			isTombstone := rng.IntN(4) == 0
			model[[2]int{key, e.partition}] = e
			if isTombstone {
				delete(model, [2]int{key, e.partition})
			}
			x.enqueue(digestOfNumber(key), e, isTombstone)
			switch offset {
			case 100_000:
				x.widen(2 * partitions)
			case 200_000:
				x.removeIf(func(at place) bool { return at.offset%2 == 0 })
				maps.DeleteFunc(model, func(_ [2]int, e entry) bool { return e.offset%2 == 0 })
			}
			if most := len(model)*3/2 + 4*chunkSlots*shardCount; x.count+x.queued > most {
				t.Fatalf("%d keys have %d entries and %d updates in queues", len(model), x.count, x.queued)
			}
		}
		for shard := range shardCount {
			x.drain(shard)
		}
		if x.count != len(model) || x.queued != 0 {
			t.Fatalf("the index has %d entries and %d updates in queues, want %d and none", x.count, x.queued, len(model))
		}
		for id, want := range model {
			if got := x.find(nil, digestOfNumber(id[0])); !slices.Contains(got, want) {
				t.Fatalf("key %d of %d is at %v, want %v", id[0], keys, got, want)
			}
		}
	}
}

func TestIndex_LoadSizesShardsOnce(t *testing.T) {
	const keys = 500_000
	var x index
	for n := range keys {
		x.enqueue(digestOfNumber(n), entryAt(0, int64(n)), false)
	}
	if x.queued < keys*3/4 {
		t.Errorf("only %d of %d different keys have waited in queues", x.queued, keys)
	}
	for shard := range shardCount {
		x.drain(shard)
	}
	if each := float64(x.slots) * slotBytes / keys; each > 32 {
		t.Errorf("each key takes %.1f bytes, want at most 32", each)
	}
}
