package dump

import (
	"cmp"
	"encoding/hex"
	"errors"
	"path/filepath"
	"strconv"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/partition/wal/buffer"
	"github.com/oncelog/oncelog/internal/partition/wal/journal"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
)

// memory has the contents of commit journal and write buffer of the current log directory.
type memory struct {
	root  string
	dir   *datadir.Dir
	inUse bool // see dumper.inUse

	partition topic.Partition // the current one
	fs        vfs.FS          // its segments with these contents applied
	key       wal.Key         // of that partition
	pieces    []wal.Piece     // the contents
}

// beginMemory reads the commit journal and the write buffer of a log directory. Damage to them
// is reported when their files are printed.
func (d *dumper) beginMemory(root string) {
	if d.memory.root == root {
		return
	}
	d.memory = memory{root: root, dir: datadir.Read(d.fs, root, "")}
	if m := &d.memory; m.dir.Flaws.Of(datadir.ManifestFile) != nil || m.dir.ReadRecovery(true) != nil {
		m.dir = nil
	}
	d.inUse() // the program may stop before its segments are read
}

// overlayMemory makes the segments of a partition in dir appear as after recovery.
func (d *dumper) overlayMemory(dir string, tp topic.Partition) {
	m := &d.memory
	if m.partition, m.fs, m.pieces = tp, nil, nil; m.dir != nil {
		member := m.dir.Manifest.StoredPartition(tp)
		m.key, m.pieces = member.Key(), m.dir.Recovery.Pieces(member.Key())
		m.fs = (&logscan.Source{FS: d.fs, Dir: dir}).View(m.pieces)
	}
}

// segments returns the file system to read segments from.
func (d *dumper) segments() vfs.FS {
	if d.memory.fs != nil {
		return d.memory.fs
	}
	return d.fs
}

// heldOf prints which bytes of a segment file are in the commit journal or the write
// buffer.
func (d *dumper) heldOf(path string) {
	n, ok := segment.ParseName(filepath.Base(path))
	if !ok || n.Suffix != segment.SuffixNone {
		return
	}
	for _, h := range d.memory.pieces {
		if h.Segment != n.Offset {
			continue
		}
		d.Out.Begin("held")
		d.Out.String("held_by", d.memory.dir.Recovery.SourceOf(d.memory.key, h))
		d.Out.Int("pos", h.Pos)
		d.Out.Int("bytes", h.Length)
		d.Out.Int("base_offset", h.First)
		d.Out.Int("last_offset", h.Next-1)
		d.Out.End()
	}
}

// topicNames returns the names of topics by their ids in commit journal and write buffer.
func (d *dumper) topicNames(root string) map[[16]byte]string {
	names := map[[16]byte]string{}
	info, err := datadir.ReadManifest(d.fs, root)
	if err != nil {
		return names
	}
	for _, t := range info.Topics {
		names[datadir.WALTopicID(t.Name, t.ID)] = t.Name
	}
	return names
}

// partitionName returns the name of a partition in the commit journal or the write buffer, with
// the topic id if the topic is not in the manifest any more.
func partitionName(names map[[16]byte]string, id [16]byte, index int32) string {
	name, known := names[id]
	if !known {
		name = hex.EncodeToString(id[:])
	}
	return name + "-" + strconv.Itoa(int(index))
}

// journalFile prints oncelog.journal: the frames of all complete runs, in the order of
// publishing.
func (d *dumper) journalFile(path string) error { return d.frames(path, journal.Read) }

// rescueFile prints oncelog.rescue.
func (d *dumper) rescueFile(path string) error { return d.frames(path, journal.ReadRescue) }

func (d *dumper) frames(path string, read func(vfs.FS, string) (*journal.Contents, error)) error {
	root := filepath.Dir(path)
	c, err := read(d.fs, root)
	d.Out.File(path)
	if errors.Is(err, journal.ErrDamaged) {
		d.damage(damageMemory, 0, 0, err.Error())
		return nil
	}
	if err != nil {
		return ui.Unreadable(path, err)
	}
	defer c.Close()
	names := d.topicNames(root)
	for i := range c.Frames {
		f := &c.Frames[i]
		d.Out.Begin("frame")
		d.Out.String("partition", partitionName(names, f.Topic, f.Partition))
		d.Out.String("frame", f.Kind.String())
		d.Out.Int("segment", f.Segment)
		d.Out.Int("pos", f.Pos)
		d.Out.Int("bytes", f.Length)
		d.Out.Int("base_offset", f.First)
		d.Out.Int("next_offset", f.Next)
		d.Out.End()
	}
	if c.DroppedRun != nil {
		d.tail("torn", c.DroppedRun.Pos, 0, "run "+strconv.FormatUint(c.DroppedRun.Sequence, 10)+" was begun and is not whole: it was never acknowledged")
	}
	d.Out.Begin("summary")
	d.Out.Int("runs", int64(c.Runs))
	d.Out.Int("frames", int64(len(c.Frames)))
	d.Out.End()
	return nil
}

// tailFile prints oncelog.tail: the slots with batches.
func (d *dumper) tailFile(path string) error {
	root := filepath.Dir(path)
	place, err := d.fs.Place(root)
	if err != nil {
		return ui.Unreadable(path, err)
	}
	slots, err := buffer.ReadSlots(d.fs, root, place.Boot)
	d.Out.File(path)
	names := d.topicNames(root)
	for i := range slots {
		s := &slots[i]
		d.Out.Begin("slot")
		d.Out.Int("slot", int64(s.Number))
		d.Out.String("partition", partitionName(names, s.Topic, s.Partition))
		d.Out.Int("segment", s.Segment)
		d.Out.Int("pos", s.Pos)
		d.Out.Int("bytes", int64(len(s.Bytes)))
		d.Out.Int("batches", int64(s.Batches))
		d.Out.Int("base_offset", s.BaseOffset)
		d.Out.Int("next_offset", s.NextOffset)
		d.Out.Bool("same_boot", s.SameBoot)
		d.Out.End()
	}
	if err != nil {
		if wal.IsDamage(err) {
			d.damage(damageMemory, 0, 0, err.Error())
			return nil
		}
		return ui.Unreadable(path, err)
	}
	d.Out.Begin("summary")
	d.Out.Int("slots", int64(len(slots)))
	d.Out.End()
	return nil
}

// manifestFile prints oncelog.manifest.
func (d *dumper) manifestFile(path string) error {
	if _, err := d.fs.Stat(path); err != nil {
		return ui.Unreadable(path, err)
	}
	m, err := datadir.ReadManifest(d.fs, filepath.Dir(path))
	d.Out.File(path)
	if errors.Is(err, storage.ErrManifest) {
		d.damage(damageMemory, 0, 0, err.Error())
		return nil
	}
	if err != nil {
		return ui.Unreadable(path, err)
	}
	for i := range m.Topics {
		t, config := &m.Topics[i], cmp.Or(m.Topics[i].Config, &datadir.TopicConfig{})
		d.Out.Begin("topic")
		d.Out.String("topic", t.Name)
		d.Out.String("topic_id", topicIDText(t.ID))
		d.Out.Int("partitions", int64(t.Partitions))
		d.Out.Bool("foreign", t.Foreign)
		d.Out.Bool("stored", t.Config != nil)
		d.Out.String("durability", config.Durability.String())
		d.Out.String("cleanup", config.Cleanup.String())
		d.Out.Int("retention_ms", config.RetentionAge.Milliseconds())
		d.Out.Int("retention_bytes", config.RetentionBytes)
		d.Out.Int("segment_bytes", config.SegmentBytes)
		d.Out.End()
	}
	for _, deletion := range m.Deletions {
		if deletion.Partitions == 0 { // only its name is left
			continue
		}
		d.Out.Begin("deletion")
		d.Out.String("topic", deletion.Name)
		d.Out.End()
	}
	d.Out.Begin("in_use")
	d.Out.Bool("journal", m.InUse.Journal)
	d.Out.Bool("tail", m.InUse.Mapped)
	d.Out.String("durability", m.InUse.Durability.String())
	d.Out.End()
	return nil
}
