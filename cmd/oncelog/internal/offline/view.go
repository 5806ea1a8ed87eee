package offline

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/catalog"
	"github.com/oncelog/oncelog/internal/follow"
	"github.com/oncelog/oncelog/internal/topic"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/txn"
)

// view reads some partitions of a broker's log directories, as of the time when it was opened.
// It writes nothing and takes no lock, so the directories may be in use or crashed. It is not
// safe for concurrent use.
type view struct {
	fs   vfs.FS
	dirs []string
	// named are all directories of the command line, including one that has only the metadata
	// log.
	named []string
	// metadata is the directory with the metadata log of the cluster, and cluster the topics in
	// that; "" and nil if no such directory was given.
	metadata string
	cluster  map[string]int32
	now      func() time.Time // by which ages are computed; nil: time.Now

	watch  recoveryWatch // progress of opening and reading
	store  *directories  // nil before open
	damage []error       // errors of the transaction log
	absent error         // what is missing of it because it is in another directory, or nil
}

// setDirs sets the directories of the command line. A directory with only the metadata log of
// the cluster is not read as a log directory, but shows which topics exist.
func (v *view) setDirs(dirs []string) {
	v.named, v.dirs = dirs, dirs
	for i, dir := range dirs {
		if v.cluster = catalog.ClusterPartitions(v.fs, dir); v.cluster == nil {
			continue
		}
		v.metadata = dir
		if c, err := ListContents(v.fs, dir); err == nil && !c.IsLogDirectory() && len(dirs) > 1 {
			v.dirs = slices.Delete(slices.Clone(dirs), i, i+1)
		}
		return
	}
}

// name returns the directories as text for messages.
func (v *view) name() string { return strings.Join(v.dirs, ", ") }

// open opens the partitions for which keep returns true, and closes those that were open. The
// error includes advice.
func (v *view) open(keep func(topic.Partition) bool) error {
	v.close()
	node, err := CheckOneCluster(v.fs, v.named)
	if err != nil {
		return err
	}
	v.damage, v.absent = nil, nil
	events := func(e txn.Event) { v.noteDamage(keep, e) }
	var stores []*oncelog.Store
	for _, dir := range v.dirs {
		var s *oncelog.Store
		if s, err = v.openDirectory(dir, keep, events); err != nil {
			break
		}
		stores = append(stores, s)
	}
	if err == nil {
		v.store, err = joinDirectories(v, stores, node, txn.Options{Now: v.now, Events: events})
	}
	if err != nil {
		CloseAll(stores)
		v.store = nil
	}
	return err
}

// noteDamage records the events about partitions of the transaction log that cannot be read
// completely.
func (v *view) noteDamage(keep func(topic.Partition) bool, e txn.Event) {
	switch {
	case !keep(e.Partition): // it is not read
	case e.Kind == txn.EventUnreadable && errors.Is(e.Err, txn.ErrPartitionElsewhere):
		v.absent = fmt.Errorf("%s: %w", v.name(), e.Err)
	case e.Kind == txn.EventUnreadable:
		v.damage = append(v.damage, fmt.Errorf("%s: %w", v.path(e.Partition), e.Err))
	case e.Kind == txn.EventSkipped:
		v.damage = append(v.damage, fmt.Errorf("%s: a record is left out: %w", v.path(e.Partition), e.Err))
	}
}

// path returns the directory of a partition, or its name if that is unknown.
func (v *view) path(tp topic.Partition) string {
	for _, dir := range v.dirs {
		path := filepath.Join(dir, tp.String())
		if _, err := v.fs.Stat(path); err == nil || len(v.dirs) == 1 {
			return path
		}
	}
	return tp.String()
}

// dirOf returns the log directory of a partition.
func (v *view) dirOf(tp topic.Partition) string {
	return v.dirs[slices.Index(v.store.stores, v.store.holder(tp))]
}

// openDirectory opens one directory.
func (v *view) openDirectory(dir string, keep func(topic.Partition) bool, events func(txn.Event)) (s *oncelog.Store, err error) {
	if err := checkLogDirectory(v.fs, dir); err != nil {
		return nil, err
	}
	if len(v.dirs) > 1 { // the transaction log is read later, from all directories together
		events = nil
	}
	progress := func(e oncelog.Event) {
		if e.Kind == oncelog.EventProgress {
			v.watch.stage(fmt.Sprintf("%s: %d of %d partitions", e.File, e.Count, e.Total))
		}
	}
	fsys := &InterruptibleFS{FS: v.fs, Ctx: context.Background(), Read: v.watch.read}
	err = follow.WhileStable(v.fs, dir, func() error {
		v.damage, v.absent = nil, nil
		s, err = OpenPartitions(fsys, dir, keep, oncelog.Options{
			MetadataDir: v.metadata, Now: v.now, Events: progress, Transactions: oncelog.TransactionOptions{Events: events},
		})
		return err
	})
	return s, err
}

// close closes the stores that are open.
func (v *view) close() {
	if v.store != nil {
		v.store.close()
		v.store = nil
	}
}

// has reports whether a topic exists.
func (v *view) has(name string) bool {
	for _, t := range v.store.Topics() {
		if t.Name == name {
			return true
		}
	}
	return false
}

// time returns the time by which ages are computed.
func (v *view) time() time.Time {
	if v.now == nil {
		return time.Now()
	}
	return v.now()
}

// checkLogDirectory returns an error unless dir is a log directory. The error includes advice.
func checkLogDirectory(fsys vfs.FS, dir string) error {
	c, err := ListContents(fsys, dir)
	if err != nil {
		return err
	}
	return c.Refusal(dir)
}

// internalTopics selects the partitions of the state topics.
func internalTopics(tp topic.Partition) bool {
	return tp.Topic == topic.TransactionState || tp.Topic == topic.ConsumerOffsets
}

// clockFlag is a flag for the time by which ages are computed.
type clockFlag struct{ now *func() time.Time }

func (f clockFlag) String() string { return "" }
func (f clockFlag) Type() string   { return "time" }

func (f clockFlag) Set(text string) error {
	ms, ok, err := ui.ParseMillis(text)
	if errors.Is(err, ui.ErrSeconds) {
		return err
	}
	if err != nil || !ok {
		return errors.New("want a time like 2026-01-02T15:04:05Z, or one like @1700000000000")
	}
	*f.now = func() time.Time { return time.UnixMilli(ms) }
	return nil
}
