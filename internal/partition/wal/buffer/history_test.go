package buffer

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
)

// history is a store at level OS: partitions whose buffers share a few slots, and what each of
// them appended.
type history struct {
	t          *testing.T
	r          *rand.Rand
	fsys       *vfs.Mem
	slots      *Slots
	partitions []*partition
	sizes      []int // of the next batches, the same for all partitions
	lose       bool  // sync after truncations, because the test loses power
}

// partition is one log: its buffer, and what was published.
type partition struct {
	id     Identity
	buffer *Buffer
	base   int64 // offset of its first batch, different in each partition
	bytes  []byte
	ends   []int64
}

func newHistory(t *testing.T, seed uint64, partitions int) *history {
	h := &history{t: t, r: rand.New(rand.NewPCG(seed, 0)), fsys: vfs.NewMem()}
	h.slots = openSlots(t, h.fsys, smallSlots)
	for i := range partitions {
		id := identity(int32(i))
		file := openFile(t, h.fsys, fmt.Sprintf("segment-%d", i))
		h.partitions = append(h.partitions, &partition{id: id, buffer: New(file, id), base: int64(i) * 1_000_000, ends: []int64{0}})
	}
	for range 3000 {
		h.sizes = append(h.sizes, []int{1000, 2000, 3000}[h.r.IntN(3)])
	}
	return h
}

// put appends the next batch of a partition. Batches with the same number have the same size
// and checksum in all partitions; only their offsets differ.
func (h *history) put(p *partition) {
	n := len(p.ends) - 1
	pos, offset, size := p.ends[n], p.base+int64(n), h.sizes[n]
	b := newBatch(offset, size, byte(n%2))
	if p.buffer.Room() < size && !p.buffer.Grow(h.slots, pos, offset, size) {
		p.buffer.Skip()
		_, err := p.buffer.WriteAt(b, pos)
		must(h.t, err)
	} else {
		putAt(p.buffer, b, pos)
	}
	p.bytes = append(p.bytes, b...)
	p.ends = append(p.ends, pos+int64(size))
}

// drain writes back, and sometimes releases the current slot.
func (h *history) drain(p *partition) {
	_, err := p.buffer.WriteBack(p.ends[h.r.IntN(len(p.ends))])
	must(h.t, err)
	if h.r.IntN(2) == 0 {
		p.buffer.Drop()
	}
}

// cut truncates to the beginning of one of the last batches. Offsets belong to positions, so
// that what is put afterwards has other bytes.
func (h *history) cut(p *partition) {
	n := max(0, len(p.ends)-1-h.r.IntN(6))
	pos := p.ends[n]
	p.buffer.Cut(pos)
	size, err := p.buffer.Size()
	must(h.t, err)
	must(h.t, p.buffer.Truncate(min(pos, size)))
	if h.lose {
		must(h.t, h.slots.Sync())
	}
	// The offsets of removed batches are not used again.
	p.base += int64(h.r.IntN(2)) * 1000
	p.bytes, p.ends = p.bytes[:pos], p.ends[:n+1]
}

func (h *history) step() {
	p := h.partitions[h.r.IntN(len(h.partitions))]
	switch n := h.r.IntN(100); {
	case n < 60:
		h.put(p)
	case n < 75: // all partitions append the same
		for _, p := range h.partitions {
			h.put(p)
		}
	case n < 95:
		h.drain(p)
	case n < 97:
		h.cut(p)
	default:
		h.fsys.WriteBack(vfs.CrashOptions{Rand: h.r, KeepUnsynced: 0.5})
	}
}

// checkKilled returns an error unless the segments and the slots together have all that was published, after the
// process has ended now.
func (h *history) checkKilled() error {
	killed := h.fsys.KillClone()
	slots, err := ReadSlots(killed, ".", smallSlots.Boot)
	must(h.t, err)
	for _, p := range h.partitions {
		file, err := vfs.ReadFile(killed, p.buffer.Name(), 1<<30)
		must(h.t, err)
		got := make([]byte, len(p.bytes))
		copy(got, file)
		for _, s := range slots {
			if s.Identity == p.id {
				copy(got[s.Pos:], s.Bytes)
			}
		}
		if !bytes.Equal(got, p.bytes) {
			return fmt.Errorf("partition %d has other bytes than were published", p.id.Partition)
		}
	}
	return nil
}

// expect returns what the slots should have, according to the buffers.
func (h *history) expect() (want []Slot) {
	for _, p := range h.partitions {
		for _, c := range p.buffer.chunks.load() {
			if c.filled.Load() == 0 {
				continue
			}
			first := slices.Index(p.ends, c.start)
			last := slices.Index(p.ends, c.end())
			want = append(want, Slot{
				Identity: p.id, Number: c.slot.number, Sequence: c.slot.header.sequence,
				Pos: c.start, Bytes: p.bytes[c.start:c.end()], Batches: last - first, SameBoot: true,
			})
		}
	}
	return want
}

// TestReadSlots_AfterKill checks that after a kill the slots have exactly what was published
// and not yet drained, whatever they had before, and that the segments have the rest.
func TestReadSlots_AfterKill(t *testing.T) {
	sample.Slow(t)
	for seed := range uint64(10) {
		h := newHistory(t, seed, 3)
		for range 400 {
			h.step()
			got, err := ReadSlots(h.fsys.KillClone(), ".", smallSlots.Boot)
			must(t, err)
			if err := h.checkKilled(); err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
			want := h.expect()
			if len(got) != len(want) {
				t.Fatalf("seed %d: %d slots, want %d", seed, len(got), len(want))
			}
			for i, g := range got {
				w := want[i]
				w.BaseOffset, w.NextOffset = g.BaseOffset, g.NextOffset
				if !equalSlots(g, w) {
					t.Fatalf("seed %d: slot %+v\nwant %+v", seed, describe(g), describe(w))
				}
			}
		}
	}
}

func equalSlots(a, b Slot) bool {
	same := bytes.Equal(a.Bytes, b.Bytes)
	a.Bytes, b.Bytes = nil, nil
	return same && fmt.Sprintf("%+v", a) == fmt.Sprintf("%+v", b)
}

// describe returns the slot without most of its bytes.
func describe(s Slot) Slot {
	s.Bytes = s.Bytes[:min(len(s.Bytes), 20)]
	return s
}

// TestReadSlots_AfterPowerLoss keeps any subset of the written pages. Each slot then has whole
// batches of its partition, from its position on, as the partition has them now: nothing of
// other partitions or of earlier uses of the slot, and nothing that was cut.
func TestReadSlots_AfterPowerLoss(t *testing.T) {
	sample.Slow(t)
	seeds, batches := uint64(20), 0
	if sample.IsRace {
		seeds = 3
	}
	for seed := range seeds {
		h := newHistory(t, seed, 3)
		h.lose = true
		for range 400 {
			h.step()
			crashed := h.fsys.CrashClone(vfs.CrashOptions{Rand: h.r, KeepUnsynced: 0.2 + 0.6*h.r.Float64(), Tear: h.r.IntN(2) == 0})
			got, err := ReadSlots(crashed, ".", [16]byte{2})
			must(t, err)
			for _, s := range got {
				if err := h.checkLost(s); err != nil {
					t.Fatalf("seed %d: %v", seed, err)
				}
				batches += s.Batches
			}
		}
	}
	if batches < 1000 {
		t.Errorf("only %d batches survived in all", batches)
	}
}

// checkLost returns an error if a slot has wrong batches after a power loss.
func (h *history) checkLost(s Slot) error {
	p := h.partitions[s.Partition]
	end := s.Pos + int64(len(s.Bytes))
	first, last := slices.Index(p.ends, s.Pos), slices.Index(p.ends, end)
	if s.SameBoot || s.Identity != p.id || first < 0 || last-first != s.Batches {
		return fmt.Errorf("slot %+v: no batches of that partition", describe(s))
	}
	if !bytes.Equal(s.Bytes, p.bytes[s.Pos:end]) {
		return fmt.Errorf("slot %+v: other bytes", describe(s))
	}
	return nil
}
