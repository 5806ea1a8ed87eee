package changelog

import (
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/cleanmodel"
)

func TestPart_EndsTransactionsAndCountsNewest(t *testing.T) {
	g := New(Spec{Keys: 2000, ValueBytes: 10, RecordsPerBatch: 7, Codecs: []batch.Codec{batch.CodecNone, batch.CodecLZ4}})
	var records, tombstones, aborts int
	ongoing, keys := map[int64][]cleanmodel.Record{}, map[string]bool{}
	for part := range 2 {
		for b, err := range g.Part(1500, 1_700_000_000_000) {
			if err != nil {
				t.Fatal(err)
			}
			d, err := cleanmodel.Decode(b)
			if err != nil {
				t.Fatal(err)
			}
			id := d.Producer.ID
			if d.Marker == nil {
				records, ongoing[id] = records+len(d.Records), append(ongoing[id], d.Records...)
			} else if !d.Marker.Commit {
				aborts, ongoing[id] = aborts+1, nil
			}
			if d.Marker != nil || !d.IsTransactional() {
				for _, r := range ongoing[id] {
					if keys[r.Key] = true; r.NullValue {
						tombstones++
					}
				}
				delete(ongoing, id)
			}
		}
		if records != 1500*(part+1) || len(ongoing) > 0 || g.Newest() != len(keys) || tombstones == 0 || aborts == 0 {
			t.Errorf("part %d: %d records, %d ongoing, %d of %d keys counted, %d tombstones, %d aborts", part, records, len(ongoing), g.Newest(), len(keys), tombstones, aborts)
		}
	}
}
