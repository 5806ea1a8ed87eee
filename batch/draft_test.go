package batch

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"testing"
)

// plainRecords encodes records with the varints of the standard library.
func plainRecords(records []DraftRecord) (all []byte) {
	for i, r := range records {
		all = appendPlainRecord(all, r, records[0].Timestamp, i)
	}
	return all
}

func appendPlainRecord(dst []byte, r DraftRecord, baseTimestamp int64, index int) []byte {
	field := func(b, content []byte) []byte {
		if content == nil {
			return binary.AppendVarint(b, -1)
		}
		return append(binary.AppendVarint(b, int64(len(content))), content...)
	}
	b := binary.AppendVarint(binary.AppendVarint([]byte{0}, r.Timestamp-baseTimestamp), int64(index))
	b = binary.AppendVarint(field(field(b, r.Key), r.Value), int64(len(r.Headers)))
	for _, h := range r.Headers {
		b = field(field(b, append([]byte{}, h.Key...)), h.Value)
	}
	return append(binary.AppendVarint(dst, int64(len(b))), b...)
}

// Sizes are around those at which a varint gets longer, or the encoder takes another path.
func TestDraft_SameBytesAsPlainEncoder(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	content := make([]byte, 9000)
	for i := range content {
		content[i] = byte(r.Uint32())
	}
	field := func(around ...int) []byte {
		if n := around[r.IntN(len(around))] + r.IntN(21) - 10; n >= 0 {
			return content[r.IntN(100):][:n]
		}
		return nil
	}
	for n := range 3000 {
		d := Draft{BuilderOptions: Plain}
		if n%1000 == 0 {
			d.Records = make([]DraftRecord, 8200)
		}
		for range []int{1, 1, 2, 70}[r.IntN(4)] {
			record := DraftRecord{Timestamp: 1000 + []int64{0, 0, 0, 63, 64, -1, 1 << 40}[r.IntN(7)], Key: field(0, 0, 60), Value: field(0, 55, fusedMin, 4096, 8185)}
			if r.IntN(8) == 0 {
				record.Headers = []RecordHeader{{string(field(0, 64)), field(0, 64)}}
			}
			d.Records = append(d.Records, record)
		}
		want := plainRecords(d.Records)
		dirty := bytes.Repeat([]byte{0xff}, HeaderSize+len(want))
		built, err := d.Build(bytes.Clone(dirty)[:0])
		if err != nil || !bytes.Equal(built[HeaderSize:], want) {
			t.Fatalf("the builder made other bytes of %d records: %v", len(d.Records), err)
		}
		var h Header
		if _, err := new(Rules).Validate(built); err != nil || !new(Rules).Measure(&d, &h) {
			t.Fatalf("refused: %v", err)
		}
		if d.Encode(dirty, &h); !bytes.Equal(dirty, built) || h != Batch(built).Header() {
			t.Fatalf("encoded as %+v, built as %+v", h, Batch(built).Header())
		}
	}
}

// A draft that has changed since Measure must not become a damaged batch with a valid checksum.
func TestDraft_ChangedAfterMeasure(t *testing.T) {
	for _, value := range []string{"less", "much more"} {
		d := Draft{BuilderOptions: Plain, Records: []DraftRecord{{Timestamp: 1, Value: []byte("value")}}}
		var h Header
		if !new(Rules).Measure(&d, &h) {
			t.Fatal("the draft was refused")
		}
		d.Records[0].Value = []byte(value)
		func() {
			defer func() {
				if recover() == nil {
					t.Errorf("%q was encoded", value)
				}
			}()
			d.Encode(make([]byte, 1000), &h)
		}()
	}
}
