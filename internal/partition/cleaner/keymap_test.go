package cleaner

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"testing"
)

// TestSum has the output of `openssl mac -macopt size:16 -macopt c-rounds:1 -macopt d-rounds:3 SIPHASH`
// for the key 00 01 … 0f and the messages 00 01 ….
func TestSum(t *testing.T) {
	message := []byte("\x00\x01\x02\x03\x04\x05\x06\x07\x08\x09\x0a\x0b\x0c\x0d\x0e\x0f\x10\x11\x12\x13\x14")
	for n, want := range map[int]string{
		0: "E77EBCB22788A5BEFD62DB6ADD303001", 1: "FC6F370460D3EDA85E0573CC2B2FF063", 7: "1084B923F2AAE0C3A62F2EC80848AB77",
		8: "AA12FEE1D5E3DAB4724F16AB35F9C799", 15: "C17E5505B2BD526C2921CDEC1E7E0109", 16: "D0A8D95715518EEBB513B0F83D9E1793",
		21: "2A7A680F22A02A92F45149D20FECE0EF",
	} {
		d := hashKey{0x0706050403020100, 0x0f0e0d0c0b0a0908}.sum(message[:n])
		if got := fmt.Sprintf("%X", binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, d.lo), d.hi)); got != want {
			t.Errorf("%d bytes: %s, want %s", n, got, want)
		}
	}
}

// TestKeyMap fills a map that has to grow with digests of which pairs differ in one half only.
func TestKeyMap(t *testing.T) {
	const bytes = 1 << 20
	m, err := newKeyMap(bytes, 1<<40)
	if err != nil {
		t.Fatal(err)
	}
	defer m.close()
	random, last, offset := rand.New(rand.NewPCG(1, 1)), map[digest]int64{}, int64(1000)
	for ; ; offset++ {
		d := digest{random.Uint64N(30_000) * 0x9e3779b97f4a7c15, random.Uint64N(2)}
		if fits, err := m.put(d, offset); err != nil {
			t.Fatal(err)
		} else if !fits {
			break
		}
		last[d] = offset
	}
	if err := m.seal(); err != nil || len(last) < bytes/24 || len(m.table)+len(m.newest) > bytes {
		t.Fatalf("%d keys in %d bytes, %v", len(last), len(m.table)+len(m.newest), err)
	}
	newest := map[int64]bool{}
	for d, at := range last {
		if newest[at] = true; !m.has(d) || m.has(digest{d.lo, 2}) {
			t.Fatalf("the digest %v is not told from others", d)
		}
	}
	for at := range offset + 10 {
		if m.isNewest(at) != newest[at] || m.anyNewest(at, at+2) != (newest[at] || newest[at+1] || newest[at+2]) {
			t.Fatalf("offset %d: newest %v, want %v", at, m.isNewest(at), newest[at])
		}
	}
}

// FuzzRecords: any bytes give records inside of them, or an error.
func FuzzRecords(f *testing.F) {
	f.Add([]byte{16, 0, 0, 0, 2, 'k', 2, 'v', 0, 14, 0, 2, 2, 2, 'k', 1, 0}, int32(2))
	f.Fuzz(func(t *testing.T, body []byte, n int32) {
		var r recordReader
		r.resetTo(body, max(n, 0), 1<<20)
		for records, _ := r.next(); len(records) > 0; records, _ = r.next() {
			for _, e := range records {
				var again record
				if retimed := e.appendRetimed(nil, body, -5); !again.parse(retimed, 0) || again.tombstone != e.tombstone || again.timestampDelta != -5 {
					t.Fatalf("%+v becomes %+v", e, again)
				}
			}
		}
	})
}

// BenchmarkKeyMap fills a map with 5 million keys and seals it. With the tag purego it prefetches
// nothing.
func BenchmarkKeyMap(b *testing.B) {
	const keys, together, keyBytes = 5_000_000, 64, 8
	records, body := make([]record, together), make([]byte, together*keyBytes)
	for i := range records {
		records[i].keyStart, records[i].keyEnd = int32(i*keyBytes), int32((i+1)*keyBytes)
	}
	for b.Loop() {
		m, err := newKeyMap(128<<20, 2*keys)
		for offset := 0; offset < 2*keys && err == nil; offset += together {
			for i := range records {
				binary.LittleEndian.PutUint64(body[i*keyBytes:], uint64((offset+i)%keys))
			}
			m.hash(records, body)
			for i := 0; i < together && err == nil; i++ {
				_, err = m.put(records[i].digest, int64(offset+i))
			}
		}
		if err != nil || m.seal() != nil || m.keys != keys {
			b.Fatalf("%d keys: %v", m.keys, err)
		}
		m.close()
	}
}
