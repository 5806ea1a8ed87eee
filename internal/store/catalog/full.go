package catalog

import (
	"slices"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// A store is full from a failed allocation until one of that size has succeeded, and a file has been created. A new
// segment needs both, and a disk without inodes reports the same error as one without blocks. Maintenance tries that
// every second, because a program or a load balancer may send no more records to a store that is full.
//
// It tries by extending its reserve file for a moment. A threshold of free bytes would be simpler, but it is wrong
// under a quota, and for a journal that needs more. Waiting for the next append would keep a broker unhealthy for ever
// behind a load balancer that sends it none.

// Space describes the disk of a store.
type Space struct {
	IsFull  bool
	Free    int64 // -1: not known
	Missing int64 // 0: the store is not full, or the amount is not known
}

// Space returns the state of the disk.
func (c *Catalog) Space() (s Space) {
	s.Free, _ = vfs.Space(c.fs, c.dir)
	if c.workers == nil { // The store is read-only.
		return s
	}
	j := c.journal()
	needed := c.neededBytes()
	s.IsFull = needed > 0 || owner.Inside(c.workers).Room().IsShort() || (j != nil && j.IsOutOfSpace())
	if s.IsFull && !c.reserve.lacksFile.Load() { // More bytes would not help then.
		s.Missing = needed + c.reserve.lacked.Load()
	}
	if 0 <= s.Free && s.Free < s.Missing { // Otherwise the free bytes are of no use, as under a quota.
		s.Missing -= s.Free
	}
	return s
}

func (c *Catalog) need() *vfs.Need { return owner.Inside(c.workers).Need() }

// neededBytes returns the free space with which the refused allocation would succeed, or 0 if there is none.
func (c *Catalog) neededBytes() int64 {
	if bytes := c.need().Bytes(); bytes > 0 {
		return bytes + metadataBytes
	}
	return 0
}

// checkRoomForJournal makes a store full from its start if the first append would find no space for the journal.
func (c *Catalog) checkRoomForJournal() {
	if c.backing == nil || c.member != nil || c.journal() != nil {
		return
	}
	usesJournal := func(t datadir.Topic) bool { return t.Durability(c.o.durability()) == log.DurabilityFsync }
	topics := c.manifest.Topics
	if len(topics) == 0 {
		topics = []datadir.Topic{{}} // The first one will probably have the default.
	}
	free, _ := vfs.Space(c.fs, c.dir)
	if 0 <= free && free < c.o.JournalBytes && slices.ContainsFunc(topics, usesJournal) {
		c.need().Refused(c.o.JournalBytes)
	}
}

// regainRoom ends a shortage of space if possible: the journal writes what it could not write,
// and the reserve is allocated again.
func (c *Catalog) regainRoom() {
	if j := c.journal(); j != nil && j.IsOutOfSpace() {
		owner.Inside(c.workers).GiveBack()
		j.TryFlush()
	}
	if owner.Inside(c.workers).Room().IsShort() {
		owner.Inside(c.workers).GiveBack()
		c.reserve.Regain()
		c.deferred.catchUp(func(*log.Log) bool { return true })
	}
	c.retryNeed()
}

// retryNeed repeats what the disk has refused, unless that would certainly fail again.
func (c *Catalog) retryNeed() {
	needed := c.neededBytes()
	if needed == 0 {
		c.reserve.lacksFile.Store(false)
		return
	}
	owner.Inside(c.workers).GiveBack()
	free, _ := vfs.Space(c.fs, c.dir)
	mayFit := free < 0 || free >= needed
	fits := mayFit && c.reserve.fits(needed)
	lacksFile := fits && !c.reserve.mayCreate()
	c.reserve.lacksFile.Store(lacksFile)
	if fits && !lacksFile {
		c.need().Granted(needed)
	}
}
