package rig

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"time"

	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/test/plant"
	"github.com/oncelog/oncelog/internal/test/verdict"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// Directory returns the directory of a store or a cluster node for the checks of package verdict. They open
// it without coordinators, which would append markers, and at a fixed time, so that nothing expires.
func Directory(mem *vfs.Mem, dir string, now time.Time) verdict.Directory {
	return verdict.Directory{Mem: mem, Dir: dir, Open: func(v verdict.Options) (verdict.Store, error) {
		o := catalog.Options{Dir: v.Dir, Log: log.Options{FS: v.FS, Now: func() time.Time { return now }}, ReadOnly: v.ReadOnly, Direct: v.Direct,
			Durability: v.Durability, Manual: true, MemoryBytes: 64 << 10, JournalBytes: 64 << 10, TailBytes: 20 << 10}
		if !datadir.Read(v.FS, v.Dir, "").Manifest.IsMember() {
			c, err := catalog.Open(o)
			return opened{Catalog: c}, err
		}
		lock, err := datadir.LockDir(v.FS, v.Dir)
		if err != nil {
			return nil, err
		}
		o.Node = catalog.Node{Lock: lock, Member: true}
		c, err := catalog.Open(o)
		if err != nil {
			return nil, errors.Join(err, lock.Release())
		}
		return opened{c, lock}, nil
	}}
}

// opened implements verdict.Store.
type opened struct {
	*catalog.Catalog
	lock *datadir.Lock // of a cluster node
}

func (o opened) Backup(ctx context.Context, dir string) error {
	_, err := o.Snapshot(ctx, dir)
	return err
}

func (o opened) Close(ctx context.Context) error {
	err := o.Catalog.Close(ctx)
	if o.lock != nil {
		err = errors.Join(err, o.lock.Release())
	}
	return err
}

// CheckImage checks the directory that a stop or a crash has left. If it is healthy, verify and repair must
// not call it damaged. One image in four is also opened several times, mostly with new damage, and must
// get the same verdict each time. CheckImage changes nothing, and draws no random number of a history.
func CheckImage(mem *vfs.Mem, dir string, now time.Time, seed uint64, healthy bool) error {
	if plant.Enabled { // the test of a seeded bug expects the history's own check to fail
		return nil
	}
	if _, err := mem.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := checkNames(mem, dir); err != nil {
		return err
	}
	d := Directory(mem, dir, now)
	if healthy {
		if err := d.Sound(); err != nil {
			return err
		}
	}
	switch n := rand.New(rand.NewPCG(seed, 0)).IntN(16); {
	case n > 3:
		return nil
	case n == 0 || !healthy:
		return d.Stable(seed)
	}
	d, what, err := d.Damaged(seed)
	if err == nil {
		err = d.Stable(seed)
	}
	if err != nil {
		return fmt.Errorf("when %s: %w", what, err)
	}
	return nil
}
