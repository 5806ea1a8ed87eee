package catalog

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"

	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// replace replaces a partition by the files of the source. They are received and checked in
// datadir.IncomingDir, and the old ones serve until then. beforeSwap is called at that point, unless it is nil.
func (t *target) replace(ctx context.Context, i int, p *partition, beforeSwap func() error) (err error) {
	c, fsys, planned := t.c, t.c.o.Log.FS, &t.plan.Partitions[i] // not c.fs: the reserve is for what frees space
	if planned.Damage != datadir.Sound {
		return errSourceDamaged
	}
	dir := filepath.Join(c.dir, datadir.IncomingDir)
	if err := removeStaged(c.fs, c.dir); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, removeStaged(c.fs, c.dir)) }()
	if err := fsys.Mkdir(dir, 0o755); err != nil {
		return err
	}
	if err := receiveFiles(t.peer.ask(ctx, askFiles, i, 0), fsys, dir); err != nil {
		return err
	}
	c.changeMu.Lock()
	m := c.manifest.StoredPartition(p.Partition)
	points := log.Points{RecoveryPoint: planned.End, HighWatermark: planned.End, LogStart: planned.Start, Listed: planned.Start > 0}
	d := loader{c: c}.dir()
	o := log.Options{Config: c.o.logConfig(p.Topic, m.Topic.Config), Now: c.o.Log.Now, Clock: c.o.Log.Clock}
	o.SetSource(d.Incoming(m, points, planned.Cleaned))
	c.changeMu.Unlock()
	if id := m.Topic.ID; id != (checkpoint.TopicID{}) {
		metadata := checkpoint.AppendPartitionMetadata(nil, checkpoint.PartitionMetadata{TopicID: id})
		if err := vfs.WriteTemp(fsys, filepath.Join(dir, checkpoint.PartitionMetadataFile), metadata); err != nil {
			return err
		}
	}
	if err := errors.Join(checkIncoming(ctx, o), fsys.SyncDir(dir)); errors.Is(err, log.ErrCorrupt) {
		return fmt.Errorf("%w: %w", errSourceDamaged, err)
	} else if err != nil {
		return err
	}
	if beforeSwap != nil {
		if err := beforeSwap(); err != nil {
			return err
		}
	}
	c.changeMu.Lock()
	defer c.changeMu.Unlock()
	if err := c.changeable(); err != nil {
		return err
	}
	if err := t.swap(p, m, points, planned.Cleaned); err != nil {
		return t.fail(err)
	}
	t.notify()
	return nil
}

// removeStaged removes the directories that replace uses.
func removeStaged(fsys vfs.FS, dir string) error {
	return errors.Join(removeTree(fsys, filepath.Join(dir, datadir.IncomingDir)),
		removeTree(fsys, filepath.Join(dir, datadir.DiscardedDir)))
}

// discard gives the directory of a closed partition the name under which removeStaged removes it.
func (t *target) discard(path string) error {
	c := t.c
	err := ignoreMissing(c.fs.Rename(path, filepath.Join(c.dir, datadir.DiscardedDir)))
	if errors.Is(err, syscall.EXDEV) { // it is in a lower layer of overlayfs
		return removeInPlace(c.fs, path)
	}
	return err
}

// receiveFiles writes the pieces of a stream into new files, and syncs them.
func receiveFiles(stream io.Reader, fsys vfs.FS, dir string) error {
	in := bufio.NewReader(stream)
	name, size, err := readPiece(in)
	for err == nil {
		name, size, err = receiveFile(in, fsys, dir, name, size)
	}
	if err == io.EOF {
		return nil
	}
	return err
}

// receiveFile writes the pieces of one file, and returns the head of the next piece, or io.EOF.
func receiveFile(in *bufio.Reader, fsys vfs.FS, dir, name string, size int64) (next string, _ int64, err error) {
	f, err := fsys.OpenFile(filepath.Join(dir, name), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return "", 0, err
	}
	out := bufio.NewWriterSize(io.NewOffsetWriter(f, 0), 256<<10)
	for next = name; err == nil && next == name; {
		if _, err = io.CopyN(out, in, size); err == io.EOF {
			err = io.ErrUnexpectedEOF
		} else if err == nil {
			next, size, err = readPiece(in)
		}
	}
	if err != nil && err != io.EOF {
		return "", 0, errors.Join(err, f.Close())
	}
	if err := errors.Join(out.Flush(), f.Sync(), f.Close()); err != nil {
		return "", 0, err
	}
	return next, size, err
}

// readPiece reads the head of a piece. It returns io.EOF at the end of the stream.
func readPiece(in *bufio.Reader) (name string, size int64, err error) {
	n, err := in.ReadByte()
	if err != nil {
		return "", 0, err
	}
	head := make([]byte, int(n)+4)
	if _, err := io.ReadFull(in, head); err != nil {
		return "", 0, fmt.Errorf("read the head of a piece: %w", err)
	}
	if name = string(head[:n]); filepath.Base(name) != name || !datadir.IsPartitionFile(name) {
		return "", 0, fmt.Errorf("%w: a file named %q", errBadAnswer, name)
	}
	return name, int64(binary.LittleEndian.Uint32(head[n:])), nil
}

// checkIncoming opens a received partition as after a crash, reads all of it, and closes it cleanly.
func checkIncoming(ctx context.Context, o log.Options) error {
	l, err := log.Load(o)
	if err != nil {
		return err
	}
	if _, err = l.Recover(context.WithoutCancel(ctx)); err == nil {
		err = own(l).VerifyBatches(ctx, 0, func(int, int64) {})
	}
	if err != nil {
		return errors.Join(err, own(l).Abandon())
	}
	_, err = own(l).Close(context.WithoutCancel(ctx))
	return err
}

// swap puts the checked directory in the place of a partition, and opens it. Meanwhile the partition is
// recorded as behind, so that after a crash it is copied again. The caller holds changeMu.
func (t *target) swap(p *partition, m datadir.StoredPartition, points log.Points, cleaned int64) error {
	c, ctx := t.c, context.Background()
	covered := covers(m, points, p)
	c.checkpoints.AddDamage(p.Partition, datadir.Behind)
	t.takeOut(p, fmt.Errorf("%s: %w", p.Partition, errBehind))
	if err := c.checkpoints.Write(ctx, false); err != nil {
		return err
	}
	if err := c.forgetRefused(m); err != nil {
		return err
	}
	place := filepath.Join(c.dir, p.Partition.String())
	kept, err := t.keepForRollback(m)
	if err == nil && !kept {
		err = t.discard(place)
	}
	if err == nil {
		err = c.fs.Rename(filepath.Join(c.dir, datadir.IncomingDir), place)
	}
	if err == nil {
		err = c.fs.SyncDir(c.dir)
	}
	if err == nil {
		err = c.checkpoints.SetCleaned(p.Partition, cleaned, nil)
	}
	if err != nil {
		return err
	}
	c.checkpoints.Set(p.Partition, points)
	l, err := loader{c: c, clean: true}.open(m, points)
	if err != nil {
		return err
	}
	c.checkpoints.Healed(p.Partition)
	opened := &partition{Partition: p.Partition, log: l}
	t.pin(opened)
	c.place(opened)
	c.eraser.request() // the source may not have erased its deleted records yet
	if err := c.checkpoints.Write(ctx, false); err != nil || !kept || !covered {
		return err
	}
	// A rollback can cut the new files, which may be the repaired ones.
	return errors.Join(t.discard(filepath.Join(c.dir, datadir.ReplacedName(m))), c.fs.SyncDir(c.dir))
}

// covers reports whether received files with some points have every record of a partition.
func covers(m datadir.StoredPartition, points log.Points, p *partition) bool {
	mayLackRecords := m.Topic.Tiered || (m.Topic.Compacted && !p.Internal())
	return p.log != nil && !mayLackRecords && points.LogStart <= p.log.Frontiers().LogStart
}
