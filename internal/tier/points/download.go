package points

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/internal/tier/object"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log/bucket"
)

// download writes the files of partitions into their directories. It reads each pack once, and
// distributes its extents.
type download struct {
	fs       vfs.FS
	dir      string
	progress func(done, total int64) // may be nil; calls do not overlap

	packs  []*delivery // in the order of their first use
	byName map[string]*delivery
	empty  []string // paths of files without bytes
	total  int64

	mu   sync.Mutex // held during a call of progress
	done int64
}

// delivery has the places to which the extents of one pack go.
type delivery struct {
	extents []extent
	places  []place
}

type place struct {
	file *file
	pos  int64
}

type file struct {
	path string
	left atomic.Int64 // extents that are not written yet
}

// syncedBytes is the size from which an extent is synced at once, so that the disk works while
// the next packs arrive.
const syncedBytes = 1 << 20

// run writes the files durably, except for their names.
func (d *download) run(ctx context.Context, b bucket.Bucket, history tier.ID, p *point, partitions []*partition, workers int) error {
	d.byName = map[string]*delivery{}
	for _, part := range partitions {
		if err := d.plan(part); err != nil {
			return err
		}
	}
	d.advance(0)
	packReaders := make([]packReader, workers)
	return object.InParallel(ctx, len(d.packs)+len(d.empty), workers, func(ctx context.Context, worker, i int) error {
		if i >= len(d.packs) {
			return vfs.WriteTemp(d.fs, d.empty[i-len(d.packs)], nil)
		}
		r, pack := &packReaders[worker], d.packs[i]
		r.bucket, r.history = b, history
		if err := r.read(ctx, p.Packs[pack.extents[0].Pack], pack.extents); err != nil {
			return err
		}
		for j, e := range pack.extents {
			if err := errors.Join(ctx.Err(), d.write(pack.places[j], r.bytes(e))); err != nil {
				return err
			}
			d.advance(e.Size)
		}
		return nil
	})
}

// plan adds the files of a partition.
func (d *download) plan(p *partition) error {
	dir := filepath.Join(d.dir, p.name().String())
	path := func(offset int64, k segment.Kind) string { return filepath.Join(dir, segment.FileName(offset, k)) }
	for _, s := range p.Segments {
		batches := make([]extent, len(s.Runs))
		for i, r := range s.Runs {
			batches[i] = r.extent
		}
		d.add(path(s.Base, segment.KindLog), batches...)
		// Recovery trusts the aborted transactions only of a segment that has an offset index.
		d.add(path(s.Base, segment.KindOffsetIndex), s.Offsets)
		d.add(path(s.Base, segment.KindTimeIndex), s.Times)
		if s.Txns.Size > 0 {
			d.add(path(s.Base, segment.KindTxnIndex), s.Txns)
		}
	}
	if p.Snapshot.Size > 0 {
		d.add(path(p.SnapshotAt, segment.KindSnapshot), p.Snapshot)
	}
	d.add(filepath.Join(dir, layout.LeaderEpochs), p.Epochs)
	if p.Rewritten > 0 {
		return logscan.WriteRewritten(d.fs, dir, p.Rewritten)
	}
	return nil
}

// add adds a file that consists of some extents.
func (d *download) add(path string, extents ...extent) {
	f, pos := &file{path: path}, int64(0)
	for _, e := range extents {
		if e.Size == 0 {
			continue
		}
		pack := d.byName[e.Pack]
		if pack == nil {
			pack = &delivery{}
			d.packs, d.byName[e.Pack] = append(d.packs, pack), pack
		}
		pack.extents, pack.places = append(pack.extents, e), append(pack.places, place{file: f, pos: pos})
		f.left.Add(1)
		pos += e.Size
	}
	if d.total += pos; pos == 0 {
		d.empty = append(d.empty, path)
	}
}

func (d *download) write(to place, b []byte) error {
	f, err := d.fs.OpenFile(to.file.path, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(b, to.pos)
	if err == nil && (to.file.left.Add(-1) == 0 || len(b) >= syncedBytes) {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

func (d *download) advance(bytes int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.done += bytes; d.progress != nil {
		d.progress(d.done, d.total)
	}
}
