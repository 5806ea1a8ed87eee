package verify

import (
	"errors"
	"fmt"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/storage"
)

// recordCheck checks the records inside batches. The checksums are valid, so invalid records
// were stored that way. That is a warning, because neither replicas nor recovery read the
// records, but consumers do.
type recordCheck struct {
	records batch.Records
}

// check makes the checks that a leader makes before it accepts a batch.
func (c *recordCheck) check(v *verifier, b batch.Batch, at position) {
	warn := func(format string, args ...any) {
		v.addFinding(at.finding(storage.SeverityWarning, storage.FindingRecords, format, args...))
	}
	h := b.Header()
	switch {
	case int64(h.RecordCount) > int64(h.LastOffsetDelta)+1:
		warn("%d records in a batch of %d offsets", h.RecordCount, int64(h.LastOffsetDelta)+1)
	case h.Producer.ID >= 0 && h.Producer.Epoch < 0:
		warn("producer id %d without an epoch", h.Producer.ID)
	case h.Producer.ID >= 0 && h.BaseSequence < 0 && !h.IsControl() && v.src.Partition.Topic != topic.ConsumerOffsets && v.src.Partition.Topic != topic.ShareGroupState:
		warn("producer id %d without a sequence", h.Producer.ID)
	}
	compacted := int64(h.RecordCount) <= int64(h.LastOffsetDelta)
	most, odd := int64(batch.None), ""
	due := int32(0)
	n := int64(0)
	c.records.Reset(b)
	for c.records.Next() {
		r := c.records.Record()
		n++
		most = max(most, r.Timestamp)
		// Compaction leaves gaps and changes nothing else.
		if odd == "" && (r.OffsetDelta < due || r.OffsetDelta > h.LastOffsetDelta || r.OffsetDelta != due && !compacted) {
			odd = fmt.Sprintf("record %d has offset delta %d where %d follows; consumers skip records because of it", n-1, r.OffsetDelta, due)
		}
		due = max(due, r.OffsetDelta+1)
	}
	if !h.IsControl() {
		v.report.Records += n
	}
	err := c.records.Err()
	c.records.Close()
	switch {
	case errors.Is(err, batch.ErrDecompressedTooLarge):
		warn("%v: nothing after that limit was checked", err)
	case err != nil:
		warn("%v; consumers stop here", err)
	case odd != "":
		warn("%s", odd)
	case n > 0 && most != max(h.MaxTimestamp, batch.None): // Cleaners up to 0.9.0 write a time before 1970 there.
		warn("the header says that the greatest timestamp is %d, it is %d", h.MaxTimestamp, most)
	}
}
