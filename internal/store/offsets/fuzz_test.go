package offsets

import (
	"encoding/hex"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/store/statetopic"
)

// FuzzTable applies records and markers of any content: nothing panics, and counts and links
// stay right.
func FuzzTable(f *testing.F) {
	f.Add(unhex("000100016700017400000000"), unhex("0003000000000000002affffffff00000000018bcfe56800"), []byte{0, 1, 2, 3, 4, 5})
	f.Add(unhex("0002 0001 67"), unhex("0003 0000 00000002 ffff ffff 0000018bcfe56800 00000000"), []byte{3, 1, 0, 5, 2})
	f.Add(unhex("0005 0001 67 0001 6d"), unhex("0000"), []byte{0, 2, 1, 5})
	f.Fuzz(func(t *testing.T, k, v, script []byte) {
		var table table
		table.reset()
		var reader statetopic.Reader
		for i, c := range script[:min(len(script), 64)] {
			id := int64(c>>4) % 3
			b := batch.Batch(batch.AppendMarker(nil, batch.Marker{Producer: producer(id), Commit: c%2 == 0}))
			if c%6 < 4 {
				o := batch.Plain
				if c%6 > 1 {
					o.Producer, o.Transactional = producer(id), true
				}
				var w batch.Builder
				w.Reset(nil, o)
				value := v
				if c%2 == 1 {
					value = nil
				}
				w.Add(at0, k, value)
				b = must(w.Finish())
			}
			b.Stamp(int64(i), 0)
			// The second attempt fails too, and a batch that is applied in part does no harm.
			if err := reader.Batch(b, 0, table.apply); err != nil && reader.Batch(b, 0, table.apply) == nil {
				t.Fatal("an error, and none the second time")
			}
		}
		table.check(t)
		table.text()
	})
}

func unhex(s string) []byte { return must(hex.DecodeString(strings.ReplaceAll(s, " ", ""))) }
