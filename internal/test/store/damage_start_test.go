package store

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/store/kraft"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// removeSegment removes all files of a segment.
func removeSegment(t testing.TB, mem *vfs.Mem, partition string, base int64) {
	t.Helper()
	for _, extension := range segmentFiles {
		err := mem.Remove(path.Join(partition, fmt.Sprintf("%020d%s", base, extension)))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			t.Fatal(err)
		}
	}
}

// TestDamage_FirstSegmentLostAfterCrash removes the segment with the log start from a store
// that crashed before its first checkpoint. Readers must get an error after each Open.
func TestDamage_FirstSegmentLostAfterCrash(t *testing.T) {
	sample.Slow(t)
	synctest.Test(t, firstSegmentLost)
}

func firstSegmentLost(t *testing.T) {
	const batches = 50 // of 100 KB: more than fits into the write buffer
	for _, level := range []oncelog.Durability{oncelog.DurabilityOS, oncelog.DurabilityFsync} {
		for _, start := range []int64{0, 15} {
			mem := vfs.NewMem()
			s, err := oncelog.Open("d", oncelog.Options{FS: mem, MemoryBytes: 2 << 20, JournalBytes: 1 << 20})
			if err != nil {
				t.Fatal(err)
			}
			if err := s.CreateTopic(t.Context(), "orders", oncelog.TopicConfig{Durability: level}); err != nil {
				t.Fatal(err)
			}
			l, err := owner.Inside(s).Log(ordersTP)
			if err != nil {
				t.Fatal(err)
			}
			for i := range batches {
				if i > 0 && i%10 == 0 {
					err = l.Roll()
				}
				mustAppend(t, s, ordersTP, fmt.Sprintf("%0100000d", i))
			}
			if start > 0 {
				_, e := l.DeleteRecords(t.Context(), start)
				err = errors.Join(err, e)
			}
			synctest.Wait() // until then the write buffer can have the segment, and recovery would restore it
			killed := mem.KillClone()
			if err := errors.Join(err, s.Close(t.Context())); err != nil {
				t.Fatal(err)
			}
			lost := start / 10 * 10
			removeSegment(t, killed, "d/orders-0", lost)
			if err := sameVerdict(killed); err != nil {
				t.Error(err)
			}
			left := batches - int(lost) - 10
			for i, readOnly := range []bool{true, false, false} {
				got, err := readStore(t, killed, readOnly)
				if err != nil {
					t.Fatal(err)
				}
				if c := got[ordersTP]; len(c.records) != left || !slices.Equal(c.gaps, [][2]int64{{start, lost + 10}}) {
					t.Errorf("%v, log start %d, opening %d: %d records, want %d; errors at %v", level, start, i, len(c.records), left, c.gaps)
				}
			}
			r, err := oncelog.Repair(t.Context(), "d", oncelog.RepairOptions{FS: killed, Apply: true})
			if err != nil || !r.Sound || r.Partitions[0].LostOffsets() != lost+10-start {
				t.Errorf("%v, log start %d: %v, repair %+v", level, start, err, r.Partitions)
			}
			got, err := readStore(t, killed, false)
			if c := got[ordersTP]; err != nil || len(c.records) != left || len(c.gaps) != 0 {
				t.Errorf("%v, log start %d, repaired: %v, %d records, errors at %v", level, start, err, len(c.records), c.gaps)
			}
		}
	}
}

// TestDamage_KafkaLogStartInLostSegment removes the segment that contains Kafka's log start.
// The cluster's metadata shows whether it can be in a remote store. Without the metadata that
// is unknown, and a repair must leave the log as it is.
func TestDamage_KafkaLogStartInLostSegment(t *testing.T) {
	cut := oncelog.TopicPartition{Topic: "cut", Index: 1} // from offset 26 on, in segments 0 and 35
	const topics = "\x01\x02\x00\x04cut0123456789abcdef\x00"
	const tiered = "\x01\x04\x00\x02\x04cut\x16remote.storage.enable\x05true\x00"
	for name, metadata := range map[string][]string{"no metadata": nil, "tiered": {topics, tiered}, "local": {topics}} {
		t.Run(name, func(t *testing.T) {
			d := kafkaStore(t, "../../../testdata/kafka-4.1.2/logstart/data")
			if metadata != nil {
				if err := d.mem.Mkdir(path.Join("d", kraft.Dir), 0o755); err != nil {
					t.Fatal(err)
				}
				writeMem(t, d.mem, path.Join("d", kraft.Dir, "00000000000000000000.log"), recordsOf(batch.Plain, metadata...))
			}
			removeSegment(t, d.mem, path.Join("d", cut.String()), 0)
			if err := sameVerdict(d.mem); err != nil {
				t.Error(err)
			}
			got, err := readStore(t, d.mem.KillClone(), true)
			if err != nil || !slices.Equal(got[cut].gaps, [][2]int64{{26, 35}}) {
				t.Errorf("%v, errors at %v", err, got[cut].gaps)
			}
			before := memTree(t, d.mem, "d")
			r, err := oncelog.Repair(t.Context(), "d", oncelog.RepairOptions{FS: d.mem, Apply: true})
			if err != nil || !r.Sound || r.Needed() != (name == "local") {
				t.Fatalf("%v, repair %+v", err, r)
			}
			i := slices.IndexFunc(r.Partitions, func(p oncelog.PartitionRepair) bool { return p.Partition == cut })
			if steps := r.Partitions[i].Steps; name != "local" {
				if len(steps) != 1 || steps[0].Kind != log.RepairLeave || !strings.Contains(steps[0].Reason, "starts at offset 26") || !maps.Equal(before, memTree(t, d.mem, "d")) {
					t.Errorf("steps %+v", steps)
				}
				return
			}
			got, err = readStore(t, d.mem, false)
			if c := got[cut]; err != nil || c.start != 26 || len(c.gaps) != 0 || len(c.records) == 0 {
				t.Errorf("repaired: %v, %+v", err, c)
			}
			for offset, value := range got[cut].records {
				if d.whole[cut].records[offset] != value {
					t.Errorf("offset %d has %q", offset, value)
				}
			}
		})
	}
}
