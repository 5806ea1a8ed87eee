package cleaner

import (
	"crypto/rand"
	"encoding/binary"
	"math"
	"math/bits"
)

const (
	// slotSize is the size of a slot: a digest, and the offset minus the base, plus 1; 0: empty.
	slotSize = 20
	// sideShare is the part of the memory, 1/sideShare, that is not for the table. It holds the
	// smaller table while that grows, and afterwards the set of newest offsets.
	sideShare = 16
	// slotsLeast is the size below which a table does not start small.
	slotsLeast = 1024
)

// keyMap has the newest offset of each key in a range of a log. It knows a key by its digest, under
// a secret that is drawn for each map. Fill it with put, then call seal. It is not safe for
// concurrent use.
type keyMap struct {
	secret   hashKey
	table    []byte // open addressing with linear probing
	slots    uint64
	slotsMax uint64
	keys     uint64
	keysMax  uint64 // of the present table

	base   int64  // the first offset that was put; -1: none
	span   int64  // offsets lie below base + span
	newest []byte // set by seal: a bit for each offset from base on
}

// newKeyMap returns a map of at most bytes for a range of so many offsets. Close it.
func newKeyMap(bytes, offsets int64) (*keyMap, error) {
	var secret [16]byte
	rand.Read(secret[:])
	side := bytes / sideShare
	m := &keyMap{secret: hashKey{binary.LittleEndian.Uint64(secret[:]), binary.LittleEndian.Uint64(secret[8:])}, base: -1}
	m.span = min(offsets, min(side, math.MaxUint32/8)*8)
	m.slotsMax = uint64(min((bytes-side)/slotSize, 2*m.span+2))
	slots := m.slotsMax
	for slots/sideShare >= slotsLeast {
		slots /= sideShare
	}
	return m, m.resize(slots)
}

func (m *keyMap) close() {
	release(m.table)
	release(m.newest)
	m.table, m.newest = nil, nil
}

// resize moves the keys into a table of that many slots.
func (m *keyMap) resize(slots uint64) error {
	table, err := allocate(int(slots*slotSize), true)
	if err != nil {
		return err
	}
	old := m.table
	m.table, m.slots, m.keysMax = table, slots, slots/2
	if slots == m.slotsMax {
		m.keysMax = slots * 9 / 10
	}
	for s := old; len(s) > 0; s = s[slotSize:] {
		if binary.LittleEndian.Uint32(s[16:]) != 0 {
			*m.find(digest{binary.LittleEndian.Uint64(s), binary.LittleEndian.Uint64(s[8:])}) = [slotSize]byte(s)
		}
	}
	release(old)
	return nil
}

// home returns the position at which the search for a digest begins.
func (m *keyMap) home(d digest) uint64 {
	i, _ := bits.Mul64(d.lo, m.slots)
	return i * slotSize
}

// find returns the slot with a digest, or the empty one where it belongs.
func (m *keyMap) find(d digest) *[slotSize]byte {
	for pos := m.home(d); ; pos += slotSize {
		if pos == uint64(len(m.table)) {
			pos = 0
		}
		s := (*[slotSize]byte)(m.table[pos:])
		if binary.LittleEndian.Uint32(s[16:]) == 0 || binary.LittleEndian.Uint64(s[:]) == d.lo && binary.LittleEndian.Uint64(s[8:]) == d.hi {
			return s
		}
	}
}

// hash sets the digests of records. Their slots come into the cache while the next ones are hashed.
func (m *keyMap) hash(records []record, body []byte) {
	for i := range records {
		if r := &records[i]; r.keyStart >= 0 {
			r.digest = m.secret.sum(body[r.keyStart:r.keyEnd])
			prefetch(&m.table[m.home(r.digest)])
		}
	}
}

// put notes the offset of a key. Offsets must ascend. It returns false if the map is full.
func (m *keyMap) put(d digest, offset int64) (bool, error) {
	if m.base < 0 {
		m.base = offset
	}
	if offset-m.base >= m.span {
		return false, nil
	}
	s := m.find(d)
	if binary.LittleEndian.Uint32(s[16:]) == 0 {
		if m.keys == m.keysMax {
			return m.putGrown(d, offset)
		}
		m.keys++
		binary.LittleEndian.PutUint64(s[:], d.lo)
		binary.LittleEndian.PutUint64(s[8:], d.hi)
	}
	binary.LittleEndian.PutUint32(s[16:], uint32(offset-m.base+1))
	return true, nil
}

// putGrown does the same as put after it has enlarged the table, if that is allowed.
func (m *keyMap) putGrown(d digest, offset int64) (bool, error) {
	if m.slots == m.slotsMax {
		return false, nil
	}
	slots := m.slotsMax
	for slots/sideShare > m.slots {
		slots /= sideShare
	}
	if err := m.resize(slots); err != nil {
		return false, err
	}
	return m.put(d, offset)
}

// has reports whether a key was put.
func (m *keyMap) has(d digest) bool { return binary.LittleEndian.Uint32(m.find(d)[16:]) != 0 }

// seal builds the set of newest offsets, so that the records of the range need no second hashing.
func (m *keyMap) seal() (err error) {
	if m.newest, err = allocate(max(int(m.span+7)/8, 1), false); err != nil {
		return err
	}
	for s := m.table; len(s) > 0; s = s[slotSize:] {
		if at := binary.LittleEndian.Uint32(s[16:]); at != 0 {
			m.newest[(at-1)/8] |= 1 << ((at - 1) % 8)
		}
	}
	return nil
}

// isNewest reports whether an offset is the last one that was put for its key.
func (m *keyMap) isNewest(offset int64) bool {
	i := uint64(offset - m.base)
	return i < uint64(m.span) && m.newest[i/8]&(1<<(i%8)) != 0
}

// anyNewest reports whether isNewest holds for an offset from first to last.
func (m *keyMap) anyNewest(first, last int64) bool {
	end := min(last-m.base, m.span-1)
	for i := max(first-m.base, 0); i <= end; i = (i | 7) + 1 {
		if set := m.newest[i/8] >> (i % 8); set != 0 {
			return i+int64(bits.TrailingZeros8(set)) <= end
		}
	}
	return false
}
