package recentid

import (
	"encoding/hex"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"
)

// The model is a map with the time at which each id was added.
func TestTable_Model(t *testing.T) {
	const window = 10_000
	type entry struct {
		place Place
		added int64
	}
	rng := rand.New(rand.NewPCG(1, 2))
	table, model, now := NewTable(window*time.Millisecond), map[int]entry{}, int64(0)
	tick := Tick(window * time.Millisecond).Milliseconds()
	for step := range int64(60_000) {
		switch choice := rng.IntN(2000); {
		case choice == 0:
			isLost := func(p Place) bool { return p.Partition == 1 && p.Offset > step-500 }
			table.RemoveFunc(isLost)
			for id, e := range model {
				if isLost(e.place) {
					delete(model, id)
				}
			}
		case choice == 1:
			now += rng.Int64N(2 * window)
		case choice < 200:
			table.Shrink(rng.IntN(Shards))
		}
		now += rng.Int64N(5)
		table.Advance(now)
		id := rng.IntN(4000)
		d := DigestOf(strconv.Itoa(id))
		place, found := table.Find(d)
		e, known := model[id]
		switch age := now - e.added; {
		case found && (!known || place != e.place || age > window+tick):
			t.Fatalf("at %d, id %d is at %v; the model has %v", now, id, place, e)
		case !found && known && age <= window:
			t.Fatalf("id %d is forgotten after %d ms", id, age)
		case !found:
			model[id] = entry{Place{rng.Int32N(3), step}, now}
			table.Add(d, model[id].place)
		}
	}
	n := 0
	for id := range model {
		if _, found := table.Find(DigestOf(strconv.Itoa(id))); found {
			n++
		}
	}
	if table.Len() != n || table.Count() != n {
		t.Errorf("Len is %d, and the table has %d ids", table.Len(), n)
	}
}

// The size is checked after each second, while the rate rises, stays and falls.
func TestTable_BytesPerID(t *testing.T) {
	table, rng := NewTable(32*time.Second), rand.New(rand.NewPCG(3, 4))
	for second := range int64(120) {
		table.Advance(second * 1000)
		for range min(1000, max(0, 80-second)*50) {
			table.Add(Digest{rng.Uint64(), rng.Uint64()}, Place{})
		}
		for n := range Shards {
			table.Shrink(n)
		}
		bytes := 0
		for _, in := range table.shards {
			bytes += 32 * len(in.slots)
		}
		if bytes > 70*table.Len()+32*Shards {
			t.Fatalf("after %d s, %d ids take %d bytes", second, table.Len(), bytes)
		}
	}
	if !table.IsReleased() {
		t.Error("a table without ids has memory")
	}
}

// Later releases must read the stamps of this one. The seal was computed with another implementation of FNV-1a.
func TestHeaders_Format(t *testing.T) {
	var h Headers
	list := h.Build(nil, "a")
	h.Seal(Stamp{Run: 1, Lived: 2}, OriginOf("orders", [16]byte{7}, 3), 1000)
	const want = "0000000000000001000000000000000240c2db36e1f7e206"
	if got := hex.EncodeToString(list[1].Value); list[0].Key != "oncelog.id" || list[1].Key != "oncelog.once" || got != want {
		t.Errorf("the headers are %q and %q with %s, want %s", list[0].Key, list[1].Key, got, want)
	}
}
