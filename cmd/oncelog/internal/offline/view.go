package offline

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/store/follow"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/txn"
)

// View reads some partitions of a broker's log directories, as of the time when it was opened.
// It writes nothing and takes no lock, so the directories may be in use or crashed. It is not
// safe for concurrent use.
type View struct {
	fs   vfs.FS
	Dirs []string
	// named are all directories of the command line, including one that has only the metadata
	// log.
	named []string
	// metadata is the directory with the metadata log of the cluster, and cluster the topics in
	// that; "" and nil if no such directory was given.
	metadata string
	cluster  map[string]int32
	now      func() time.Time // the time by which ages are computed

	watch   recoveryWatch // progress of opening and reading
	Store   *directories  // nil before Open
	Damage  []error       // errors of the transaction log
	Absent  error         // reports the part of the transaction log that is in another directory
	skipped []error       // errors of partitions that the output leaves out
	stderr  io.Writer
}

// setDirs sets the directories of the command line. A directory with only the metadata log of
// the cluster is not read as a log directory, but shows which topics exist.
func (v *View) setDirs(dirs []string) {
	v.named, v.Dirs = dirs, dirs
	for i, dir := range dirs {
		if v.cluster = catalog.ClusterPartitions(v.fs, dir); v.cluster == nil {
			continue
		}
		v.metadata = dir
		if c, err := ListContents(v.fs, dir); err == nil && !c.IsLogDirectory() && len(dirs) > 1 {
			v.Dirs = slices.Delete(slices.Clone(dirs), i, i+1)
		}
		return
	}
}

// Name returns the directories as text for messages.
func (v *View) Name() string { return strings.Join(v.Dirs, ", ") }

// Open opens the partitions for which keep returns true, and closes those that were open. The
// error includes advice.
func (v *View) Open(keep func(topic.Partition) bool) error {
	v.Close()
	node, err := CheckOneCluster(v.fs, v.named)
	if err != nil {
		return err
	}
	v.Damage, v.Absent = nil, nil
	events := func(e txn.Event) { v.noteDamage(keep, e) }
	var stores []*oncelog.Store
	for _, dir := range v.Dirs {
		var s *oncelog.Store
		if s, err = v.openDirectory(dir, keep, events); err != nil {
			break
		}
		stores = append(stores, s)
	}
	if err == nil {
		v.Store, err = joinDirectories(v, stores, node, txn.Options{Now: v.now, Events: events})
	}
	if err != nil {
		CloseAll(stores)
		v.Store = nil
	}
	return err
}

// noteDamage records the events about partitions of the transaction log that cannot be read
// completely.
func (v *View) noteDamage(keep func(topic.Partition) bool, e txn.Event) {
	switch {
	case !keep(e.Partition): // it is not read
	case e.Kind == txn.EventUnreadable && errors.Is(e.Err, txn.ErrPartitionElsewhere):
		v.Absent = fmt.Errorf("%s: %w", v.Name(), e.Err)
	case e.Kind == txn.EventUnreadable:
		v.Damage = append(v.Damage, fmt.Errorf("%s: %w", v.path(e.Partition), e.Err))
	case e.Kind == txn.EventSkipped:
		v.Damage = append(v.Damage, fmt.Errorf("%s: a record is left out: %w", v.path(e.Partition), e.Err))
	}
}

// path returns the directory of a partition, or its name if that is unknown.
func (v *View) path(tp topic.Partition) string {
	for _, dir := range v.Dirs {
		path := filepath.Join(dir, tp.String())
		if _, err := v.fs.Stat(path); err == nil || len(v.Dirs) == 1 {
			return path
		}
	}
	return tp.String()
}

// DirOf returns the log directory of a partition.
func (v *View) DirOf(tp topic.Partition) string {
	return v.Dirs[slices.Index(v.Store.stores, v.Store.holder(tp))]
}

// openDirectory opens one directory.
func (v *View) openDirectory(dir string, keep func(topic.Partition) bool, events func(txn.Event)) (s *oncelog.Store, err error) {
	if err := checkLogDirectory(v.fs, dir); err != nil {
		return nil, err
	}
	if len(v.Dirs) > 1 { // the transaction log is read later, from all directories together
		events = nil
	}
	progress := func(e oncelog.Event) {
		if e.Kind == oncelog.EventProgress {
			v.watch.stage(fmt.Sprintf("%s: %d of %d partitions", e.File, e.Count, e.Total))
		}
	}
	fsys := Interruptible(context.Background(), v.fs, v.watch.read)
	err = follow.WhileStable(v.fs, dir, func() error {
		v.Damage, v.Absent = nil, nil
		s, err = OpenPartitions(fsys, dir, keep, oncelog.Options{
			MetadataDir: v.metadata, Now: v.now, Events: progress, Transactions: oncelog.TransactionOptions{Events: events},
		})
		return err
	})
	return s, err
}

// Close closes the stores that are open.
func (v *View) Close() {
	if v.Store != nil {
		v.Store.close()
		v.Store = nil
	}
}

// Has reports whether a topic exists.
func (v *View) Has(name string) bool {
	for _, t := range v.Store.Topics() {
		if t.Name == name {
			return true
		}
	}
	return false
}

// checkLogDirectory returns an error unless dir is a log directory. The error includes advice.
func checkLogDirectory(fsys vfs.FS, dir string) error {
	c, err := ListContents(fsys, dir)
	if err != nil {
		return err
	}
	return c.Refusal(dir)
}

// CheckPartition returns an error that lists the existing partitions, unless the directories have tp.
// A negative index stands for any partition of the topic.
func (v *View) CheckPartition(tp topic.Partition) error {
	for _, t := range v.Store.Topics() {
		if t.Name == tp.Topic && (tp.Index < 0 && len(t.Partitions) > 0 || slices.Contains(t.Partitions, tp.Index)) {
			return nil
		}
	}
	var all Contents
	for _, dir := range v.Dirs {
		c, err := ListContents(v.fs, dir)
		if err != nil {
			return err
		}
		all.Partitions = append(all.Partitions, c.Partitions...)
	}
	slices.SortFunc(all.Partitions, topic.Partition.Compare)
	return all.Absent(v.Name(), tp)
}
