package datadir

import (
	"cmp"
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"sync"

	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/kraft"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Dir is what the files at the root of a data directory say. Read makes it; List and ReadRecovery
// add what not every reader needs. It is not safe for concurrent use, except for Source, Stop and Lacks.
type Dir struct {
	FS   vfs.FS
	Path string

	Flaws       Flaws // files with a flaw count as missing
	Manifest    *Manifest
	Checkpoints *Checkpoints
	Refused     *Refusals
	// NoPoints is set if the file of recovery points is damaged, or missing although the journal is
	// in use.
	NoPoints bool
	Marked   bool // there is a clean mark
	// Clean is set if the mark is valid. It is not while journal, mapped file or rescue file are needed:
	// another program made it, which knew nothing of these files.
	Clean       bool
	BrokerEpoch int64 // from the clean mark; -1 if it has none
	// Cluster returns the topics of the cluster, from its metadata log, which it reads when it is
	// called first. It returns nil without a complete log.
	Cluster func() map[string]kraft.Topic

	// Own is set by List if a single store has used the directory, and nothing shows that Kafka has. Then no
	// partition is in another directory, and a Foreign topic is one whose entry in the manifest was lost.
	Own bool

	Recovery *wal.Recovery // what journal, rescue file and mapped file have; nil before ReadRecovery

	hasMetadataDir bool // the caller of Read has named one
}

// Flaw is what is wrong with a file at the root.
type Flaw struct {
	Name    string
	Err     error
	Damaged bool // its content is wrong; otherwise it could not be read
}

// Flaws has at most one Flaw for each file.
type Flaws []Flaw

// Of returns the error of the file with a name, or nil.
func (f Flaws) Of(name string) error {
	if i := slices.IndexFunc(f, func(f Flaw) bool { return f.Name == name }); i >= 0 {
		return f[i].Err
	}
	return nil
}

// Unreadable returns the error of the first file that could not be read, or nil.
func (f Flaws) Unreadable() error {
	if i := slices.IndexFunc(f, func(f Flaw) bool { return !f.Damaged }); i >= 0 {
		return f[i].Err
	}
	return nil
}

// Read returns the content of a file at the root, or nil if it is missing or cannot be read.
func (f *Flaws) Read(fsys vfs.FS, dir, name string) []byte {
	b, err := vfs.ReadFile(fsys, filepath.Join(dir, name), RootFileMax)
	switch {
	case err == nil && b == nil:
		return []byte{}
	case err == nil:
		return b
	case !errors.Is(err, fs.ErrNotExist):
		*f = append(*f, Flaw{Name: name, Err: err})
	}
	return nil
}

// readOffsets is Read for a checkpoint file.
func (f *Flaws) readOffsets(fsys vfs.FS, dir, name string) (content []byte, file checkpoint.OffsetFile) {
	if content = f.Read(fsys, dir, name); content == nil {
		return nil, file
	}
	file, err := checkpoint.ReadOffsetFile(content)
	if err != nil {
		*f = append(*f, Flaw{Name: name, Err: err, Damaged: true})
	}
	return content, file
}

// Read reads the clean mark, the manifest and the checkpoint files of a data directory. The caller
// decides what their flaws mean. metadataDir has the metadata log of the cluster; "": path, if it
// has one.
func Read(fsys vfs.FS, path, metadataDir string) *Dir {
	d := &Dir{FS: fsys, Path: path, BrokerEpoch: -1, hasMetadataDir: metadataDir != ""}
	d.Cluster = sync.OnceValue(func() map[string]kraft.Topic {
		topics, err := kraft.ReadTopics(fsys, cmp.Or(metadataDir, path))
		if err != nil { // other files decide instead
			return nil
		}
		return topics
	})
	// The mark comes first: a program removes it before it writes anything. That it exists is
	// enough.
	if b := d.Flaws.Read(fsys, path, checkpoint.CleanShutdownFile); b != nil {
		mark, err := checkpoint.ReadCleanShutdown(b)
		if d.Marked, d.BrokerEpoch = true, mark.BrokerEpoch; err != nil {
			d.Flaws = append(d.Flaws, Flaw{Name: checkpoint.CleanShutdownFile, Err: err, Damaged: true})
		}
	}
	m, err := ReadManifest(fsys, path)
	if err != nil {
		m, d.Flaws = &Manifest{}, append(d.Flaws, Flaw{Name: ManifestFile, Err: err, Damaged: errors.Is(err, storage.ErrManifest)})
	}
	var flaws Flaws
	d.Checkpoints, flaws = ReadCheckpoints(fsys, path)
	d.Flaws = append(d.Flaws, flaws...)
	if m.IsMember() {
		d.readApplied(m.Membership.Cluster)
	}
	d.Refused = d.Flaws.readRefusals(fsys, path)
	d.UseManifest(m)
	return d
}

// UseManifest sets the manifest, and what follows from it.
func (d *Dir) UseManifest(m *Manifest) {
	d.Manifest = m
	d.Clean = d.Marked && m.InUse == (InUse{}) && !d.needsRecovery()
	d.NoPoints = d.Flaws.Of(checkpoint.RecoveryPointFile) != nil || m.InUse.Journal && len(d.Checkpoints.Content(checkpoint.RecoveryPointFile)) == 0
}

// ListOptions of Dir.List.
type ListOptions struct {
	// Live is set if another process may delete partitions meanwhile. They are left out.
	Live bool
	// Unchanged is set if the directories do not change until their logs are loaded. Then a Source
	// has their entries.
	Unchanged bool
	// Each calls do for 0 to n-1, and returns an error if a call does; nil: one after the other.
	Each func(n int, do func(i int) error) error
}

// List returns the directories of partitions, and the partitions to which Kafka is moving a replica
// here. Resolve decides which of the directories count.
func (d *Dir) List(o ListOptions) (dirs []PartitionDir, future []topic.Partition, err error) {
	entries, err := d.FS.ReadDir(d.Path)
	if err != nil {
		return nil, nil, err
	}
	dirs, future = listPartitions(d.FS, d.Path, entries)
	d.Own = d.isOwn(entries, dirs)
	inspect := func(i int) error {
		err := dirs[i].Inspect(d.FS, d.Path)
		if !o.Unchanged {
			dirs[i].entries = nil
		}
		if ConcernsFile(err) || o.Live && errors.Is(err, fs.ErrNotExist) { // it concerns one partition
			dirs[i].Segments, dirs[i].Err = true, err
			return nil
		}
		return err
	}
	if o.Each != nil {
		err = o.Each(len(dirs), inspect)
	}
	for i := 0; o.Each == nil && err == nil && i < len(dirs); i++ {
		err = inspect(i)
	}
	return slices.DeleteFunc(dirs, func(p PartitionDir) bool { return errors.Is(p.Err, fs.ErrNotExist) }), future, err
}

// LiveTries is how often something is read that another process changes at the same time.
const LiveTries = 20

// ReadRecovery reads what journal, rescue file and mapped file have. The caller closes
// d.Recovery, unless live is set.
//
// With live another process may be writing. Then everything is read into memory, and so are the
// checkpoints of the same moment. A running store frees half of its journal when the recovery
// points cover what was in it. With older points and the newer journal, the end of some partitions
// would be missing.
func (d *Dir) ReadRecovery(live bool) (err error) {
	for try := 1; ; try++ {
		d.Recovery, err = wal.ReadRecovery(d.FS, d.Path, d.Manifest.InUse.State, live)
		// A member is only read at rest, and its points are not in Kafka's files.
		if err != nil || !live || d.Manifest.IsMember() || try == LiveTries || d.Flaws.Unreadable() != nil {
			return err
		}
		now, flaws := ReadCheckpoints(d.FS, d.Path) // damage is known already
		if err := flaws.Unreadable(); err != nil || maps.Equal(now.Points, d.Checkpoints.Points) {
			return err
		}
		d.Checkpoints = now
	}
}
