package replica

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/clock"
	"github.com/oncelog/oncelog/internal/partition/eventlog"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/store/kraft"
	"github.com/oncelog/oncelog/internal/vfs"
)

// ID is the id that a cluster gets when it is founded. It is never zero.
type ID = [16]byte

// The files of the node in the directory. Detach removes them.
const (
	NodeFile = datadir.NodeFile
	LogDir   = datadir.RaftDir
)

// Dir is the locked directory of a node. At most one Replica of it is open at a time, and only Path
// and FS may be called meanwhile.
type Dir struct {
	// Confirm, if it is set before Open, is called before a snapshot of a follower. It returns once
	// that has applied all that was committed before the call.
	Confirm func(context.Context) error
	// Settled, if it is set before Open, is called before a round of the cleaner. It returns the lowest
	// result of Replica.Settled on the other members, or 0 if one is not known.
	Settled func(ctx context.Context, key PartitionKey, forCommits bool) int64
	// Level, if it is set before Open, returns the feature level of the cluster.
	Level func() int
	// IsStandby, if it is set before Open, reports whether the node is a standby.
	IsStandby func() bool
	// SyncTime, if it is set before Open, returns how long recent syncs of the Raft log and the node file took.
	SyncTime func() time.Duration

	path    string
	options oncelog.Options
	fs      vfs.FS
	lock    *datadir.Lock
	anchor  *vfs.Anchor
	clock   *clock.Clock // of every store that Open returns; nil: each store has its own
}

// OpenDir locks a directory, and creates it if the last element of its path is missing.
//
// Errors: oncelog.ErrInvalidOptions, oncelog.ErrLocked, those of the file system.
func OpenDir(dir string, o oncelog.Options) (*Dir, error) {
	if err := checkOptions(&o); err != nil {
		return nil, fmt.Errorf("open %s: %w", dir, err)
	}
	d := &Dir{options: o, fs: o.FS, clock: clock.New(o.Now)}
	if d.fs == nil {
		d.fs = vfs.Machine()
	}
	var err error
	if d.path, d.lock, err = catalog.LockDir(d.fs, dir); err != nil {
		return nil, err
	}
	// The node opens its store several times, and each of them must stay in the directory that is locked now.
	anchor := vfs.NewAnchor(d.fs)
	if err := anchor.Hold(filepath.Join(d.path, datadir.LockFile)); err != nil {
		return nil, fmt.Errorf("open %s: %w", dir, errors.Join(err, d.lock.Undo()))
	}
	d.anchor = anchor
	d.fs = anchor
	d.options.FS = anchor
	return d, nil
}

// checkOptions refuses the options that have no effect in a cluster.
func checkOptions(o *oncelog.Options) error {
	why := ""
	switch {
	case o.Durability == oncelog.DurabilityOS:
		why = "durability os: a node that forgets what it has acknowledged would lose records of the whole cluster; use fsync"
	case o.TailBytes != 0:
		why = "TailBytes, which is for durability os"
	case o.Direct:
		why = "Direct: the log of the cluster takes the place of the journal"
	case o.ReadOnly || o.Transactions.ReadOnly:
		why = "ReadOnly: a node writes what the others commit"
	case o.Kafka != nil && o.Kafka.NodeID != nil:
		why = "Kafka.NodeID: only one node knows the id of the Kafka node; set DefaultsComplete on all"
	case o.MetadataDir != "" || o.Kafka != nil && o.Kafka.TakeOver != oncelog.TakeOverAuto:
		why = "MetadataDir or TakeOver: open the directory with them once, before it becomes a member or after it is detached"
	default:
		return nil
	}
	return fmt.Errorf("%w: a cluster has no %s", oncelog.ErrInvalidOptions, why)
}

// Path returns the path of the directory, as Store.Dir does.
func (d *Dir) Path() string { return d.path }

// CheckPath returns an error if another volume has taken the path. No store can be opened then.
func (d *Dir) CheckPath() error { return d.anchor.CheckPath() }

// FS returns its file system.
func (d *Dir) FS() vfs.FS { return d.fs }

// UseFS replaces the file system with a wrapper of it. Call it before anything else uses the directory.
func (d *Dir) UseFS(wrapper vfs.FS) { d.fs, d.options.FS = wrapper, wrapper }

// Clock returns the clock by which data expires in the stores that Open returns.
func (d *Dir) Clock() *clock.Clock { return d.clock }

// WarnVolatile reports oncelog.EventVolatile if it applies. The stores that Open returns do not report it.
func (d *Dir) WarnVolatile() {
	e, isVolatile := catalog.Volatile(d.fs, d.path)
	if !isVolatile {
		return
	}
	if logger := d.options.Logger; logger != nil {
		eventlog.Write(logger, e)
	}
	if report := d.options.Events; report != nil {
		report(e)
	}
}

// Close unlocks the directory.
func (d *Dir) Close() error { return d.lock.Release() }

// Survey describes a directory.
type Survey struct {
	Member bool
	// Of a member:
	Cluster ID
	Applied uint64 // its files prove that the entries up to this one were committed
	// Of a plain store:
	Topics   int
	EpochMax int32 // the first term must be above it
}

// Survey describes the directory, and changes nothing.
func (d *Dir) Survey() (s Survey, err error) {
	if s.Cluster, s.Applied, err = datadir.ClusterOf(d.fs, d.path); err != nil {
		return s, fmt.Errorf("read %s: %w", d.path, err)
	}
	if s.Member = s.Cluster != (ID{}); s.Member {
		return s, nil
	}
	err = d.asPlain(d.readOnly(), func(c *catalog.Catalog) error {
		s.Topics, s.EpochMax = c.TopicCount(), c.EpochMax()
		return nil
	})
	return s, err
}

// readOnly returns the options with which a store starts without changing or reporting anything.
func (d *Dir) readOnly() oncelog.Options {
	o := d.options
	o.ReadOnly, o.Kafka, o.Events, o.Logger, o.Transactions.Events = true, nil, nil, nil, nil
	return o
}

// asPlain calls do with the directory open as a plain store, which appends nothing.
func (d *Dir) asPlain(o oncelog.Options, do func(*catalog.Catalog) error) error {
	o.Transactions.ReadOnly = true
	h, err := openStores(d.path, o, catalog.Node{Lock: d.lock})
	if err != nil {
		return err
	}
	return errors.Join(do(h.Catalog()), h.Close(context.Background()))
}

// CheckEnds is the quick part of CheckFounder, which reads only the ends of the segments. It changes nothing.
func (d *Dir) CheckEnds() error {
	return d.asPlain(d.readOnly(), (*catalog.Catalog).CheckFounder)
}

// CheckFounder returns what would keep other nodes from copying a plain store, and how to fix that. Unlike Found it
// reads every batch, and calls progress with the bytes that it has read and their total. It does nothing for a member.
func (d *Dir) CheckFounder(ctx context.Context, progress func(read, total int64)) error {
	cluster, _, err := datadir.ClusterOf(d.fs, d.path)
	if err == nil && cluster == (ID{}) {
		o := d.options
		o.Manual = true // Neither retention nor compaction may run during the check.
		err = d.asPlain(o, func(c *catalog.Catalog) error {
			if err := c.CheckFounder(); err != nil { // first, because it is quick and its advice is more exact
				return err
			}
			return c.CheckCopy(ctx, progress)
		})
	}
	if err != nil {
		return fmt.Errorf("check %s before it founds a cluster: %w", d.path, err)
	}
	return nil
}

// Found makes a plain store the first member of a cluster, with all that it has. It can be
// interrupted and called again. What the store has is in no entry, so the others must copy it.
//
// Errors: ErrOtherCluster; what keeps the store from being copied, and how to mend that.
func (d *Dir) Found(id ID) error {
	var name string // only this directory has the file in which Kafka keeps it
	return d.enroll(id, func(Survey) error {
		return d.asPlain(d.options, func(c *catalog.Catalog) (err error) {
			if name, err = c.Property(kraft.ClusterProperty); err != nil {
				return err
			}
			return c.CheckFounder()
		})
	}, func(m *datadir.Manifest) *datadir.Manifest {
		return m.WithProperties(map[string]string{kraft.ClusterProperty: name})
	})
}

// Join makes a directory without topics a member of a cluster. It can be interrupted and called
// again. Errors: ErrHasData, ErrOtherCluster.
func (d *Dir) Join(id ID) error {
	return d.enroll(id, func(s Survey) error {
		if s.Topics > 0 {
			return fmt.Errorf("%w: it has %d; keep it, because no other node may have its records, and give the node another directory", ErrHasData, s.Topics)
		}
		o := d.options
		o.Kafka = nil
		if err := d.asPlain(o, func(*catalog.Catalog) error { return nil }); err != nil {
			return err
		}
		// The times in which this directory was in use say nothing about the cluster.
		return datadir.RemoveFile(d.fs, filepath.Join(d.path, catalog.ClockFile))
	}, func(m *datadir.Manifest) *datadir.Manifest { return &datadir.Manifest{Deletions: m.Deletions} })
}

// enroll makes the directory a member. If it is none yet, prepare must leave it closed cleanly.
func (d *Dir) enroll(id ID, prepare func(Survey) error, keep func(*datadir.Manifest) *datadir.Manifest) error {
	s, err := d.Survey()
	switch {
	case err != nil:
		return err
	case id == ID{}:
		err = errors.New("the id of the cluster is zero")
	case s.Member && s.Cluster != id:
		err = fmt.Errorf("%w: the directory is of %x, not %x; start the node with the list of its own cluster, or keep this directory and give the node another one", ErrOtherCluster, s.Cluster, id)
	case s.Member:
		err = datadir.DropPlainFiles(d.fs, d.path)
	default:
		if err = prepare(s); err == nil {
			err = datadir.Enroll(context.Background(), d.fs, d.path, id, keep)
		}
	}
	if err != nil {
		return fmt.Errorf("make %s a member of a cluster: %w", d.path, err)
	}
	return nil
}
