package verdict

import (
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// outcome is what a store shows of a partition.
type outcome struct {
	refusal    error // nil: it takes appends
	start, end int64
	batches    int
	sum        uint32  // of all bytes that can be read
	errors     []int64 // the offsets at which a read fails

	durability log.Durability
	sums       []uint32 // sum after each batch
}

func (o outcome) equal(p outcome) bool {
	return (o.refusal == nil) == (p.refusal == nil) && errors.Is(o.refusal, log.ErrCorrupt) == errors.Is(p.refusal, log.ErrCorrupt) &&
		o.start == p.start && o.end == p.end && o.batches == p.batches && o.sum == p.sum && slices.Equal(o.errors, p.errors)
}

// isPrefixOf reports whether o is p without some of its last batches.
func (o outcome) isPrefixOf(p outcome) bool {
	if o.start != p.start || o.end >= p.end || o.batches > p.batches {
		return false
	}
	failing := slices.DeleteFunc(slices.Clone(p.errors), func(at int64) bool { return at >= o.end })
	isSameRefusal := errors.Is(o.refusal, log.ErrCorrupt) == errors.Is(p.refusal, log.ErrCorrupt)
	return isSameRefusal && slices.Equal(o.sums, p.sums[:o.batches]) && slices.Equal(o.errors, failing)
}

func (o outcome) String() string {
	return fmt.Sprintf("offsets %d to %d, %d batches with checksum %x, reads fail at %v, refused: %v", o.start, o.end, o.batches, o.sum, o.errors, o.refusal)
}

// observe reads a partition from its start, and continues after damage.
func observe(s Store, tp topic.Partition) (o outcome) {
	l, err := s.Partition(tp)
	if o.refusal = err; l == nil {
		return o
	}
	o.durability = l.Config().Durability
	o.start, o.end = l.Frontiers().LogStart, l.Frontiers().LogEnd
	for at := o.start; at < o.end; {
		next, err := o.read(l, at)
		if damage, ok := errors.AsType[*log.CorruptionError](err); ok {
			next = damage.ReadableFrom
		} else if err != nil { // for example, the offset is in a bucket
			next = owner.Inside(l).LocalStart()
		}
		if err != nil {
			o.errors = append(o.errors, at)
		}
		if next <= at {
			break
		}
		at = next
	}
	return o
}

func (o *outcome) read(l *log.Log, from int64) (next int64, err error) {
	f, err := l.Read(from, log.ReadOptions{Replica: true})
	if err != nil {
		return 0, err
	}
	defer f.Close()
	for b := range f.Batches() {
		o.batches, o.sum = o.batches+1, crc32.Update(o.sum, crc32.IEEETable, b)
		o.sums = append(o.sums, o.sum)
	}
	return f.NextOffset(), nil
}

// lacksEntries reports whether a cluster node refuses a partition because it has missed entries. Its files
// may be sound.
func lacksEntries(mem *vfs.Mem, dir string, tp topic.Partition) bool {
	d := datadir.Read(mem, dir, "")
	return d.Manifest.IsMember() && (d.Checkpoints.Incomplete() || d.Checkpoints.Damage(tp) == datadir.Behind)
}

// list returns the files at the root, and the partitions that a startup finds.
func (d Directory) list() (root *datadir.Dir, partitions []topic.Partition, err error) {
	root = datadir.Read(d.Mem, d.Dir, "")
	dirs, _, err := root.List(datadir.ListOptions{})
	_, members := datadir.Resolve(root.Manifest, dirs, root.Own)
	for _, m := range members {
		partitions = append(partitions, m.Partition)
	}
	return root, partitions, err
}
