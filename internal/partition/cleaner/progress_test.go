package cleaner

import (
	"encoding/binary"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"sort"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/basics/clock"
)

// TestProgress_Model compares the marks with the whole history of the first dirty offset. The settled
// offset is never above what was clean throughout the last age, and follows that within a bounded time.
func TestProgress_Model(t *testing.T) {
	const age, step = 800, 10 // ms
	random := rand.New(rand.NewPCG(1, 2))
	var p progress
	var history []int64 // of the offset, at each step
	lowest := func(ms int) int64 { return slices.Min(history[max(len(history)-1-ms/step, 0):]) }
	for now, offset := int64(0), int64(0); now < 100*age; now += step {
		switch n := random.IntN(300); {
		case n == 0:
			offset = random.Int64N(offset + 1)
		case n < 100:
			offset += 1 + random.Int64N(9)
		}
		p, history = decodeStored(stored{marks: p.with(mark{offset, now}, clock.At(now-age), age*time.Millisecond)}.encode()).marks, append(history, offset)
		if got := p.settled(clock.At(now - age)); got > lowest(age) || now > 2*age && got < lowest(age+age/marksPerAge) {
			t.Fatalf("at %d ms the settled offset is %d, want %d to %d; marks: %v", now, got, lowest(age+age/marksPerAge), lowest(age), p)
		}
		if size := len(stored{marks: p}.encode()); size > ProgressBytesMax {
			t.Fatalf("the marks take %d bytes", size)
		}
	}
}

// With a TombstoneAge of a day, the marks also give the settled offset for the markers of commits.
func TestProgress_BothAges(t *testing.T) {
	const day = 24 * time.Hour
	for _, pauseMax := range []time.Duration{time.Minute, 7 * time.Minute, 4 * time.Hour} {
		random := rand.New(rand.NewPCG(3, 4))
		var p, all progress
		for now := int64(0); now < 3*day.Milliseconds(); {
			m := mark{int64(len(all) + 1), now}
			p = p.with(m, clock.At(now-day.Milliseconds()), day)
			all = append(all, m)
			now += 1 + random.Int64N(pauseMax.Milliseconds())
			for age, late := range map[time.Duration]time.Duration{day: day / marksPerAge, commitAgeMax: commitAgeMax / 2} {
				then := now - age.Milliseconds()
				least, most := all.settledAt(then-late.Milliseconds()), all.settledAt(then)
				if got := p.settled(clock.At(then)); got < least || got > most || len(p) >= marksMax {
					t.Fatalf("at %d ms the offset for %v is %d, want %d to %d; marks: %v", now, age, got, least, most, p)
				}
			}
		}
	}
}

// settledAt is settled for a history whose offsets count its marks.
func (p progress) settledAt(ms int64) int64 {
	return int64(sort.Search(len(p), func(i int) bool { return p[i].time > ms }))
}

func TestProgress_DamageGivesNoMarks(t *testing.T) {
	b := stored{progress{{5, 1000}, {9, 2000}}, 3}.encode()
	for i := range b {
		flipped := slices.Clone(b)
		flipped[i] ^= 1
		if a, b := decodeStored(flipped), decodeStored(b[:i]); a.marks != nil || b.marks != nil || a.dropped != unknown || b.dropped != unknown {
			t.Errorf("there are marks although byte %d is changed or missing", i)
		}
	}
}

// Release 0.4.0 writes version 1, which has marks and does not say what was dropped.
func TestProgress_Version1(t *testing.T) {
	b := []byte{1, 0, 0, 0, 0, 0, 0, 0, 5, 0, 0, 0, 0, 0, 0, 0, 9}
	s := decodeStored(binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b)))
	if !slices.Equal(s.marks, progress{{5, 9}}) || s.dropped != unknown {
		t.Errorf("got %+v", s)
	}
}
