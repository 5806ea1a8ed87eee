package tiersim

import (
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/store/hook"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/internal/tier/membucket"
	"github.com/oncelog/oncelog/internal/tier/object"
	"github.com/oncelog/oncelog/log"
)

// This file has the emergencies in which a restore point has the last copy of a record, and the store can hardly notice that.

// triesMax limits the repetitions of a step that has its effect only by chance.
const triesMax = 64

// runMissing takes a segment from the bucket of a running store, which may then restart. The points with the records
// of that segment must stay until it is back, and then expire.
func (e *emergency) runMissing() {
	e.count.Emergencies++
	e.note("%s, with a missing segment", e.name)
	b := e.history.bucket
	e.start(b)
	r := e.appendToPoint()
	name := e.releaseSegmentOf(r)

	e.note("%s is lost", name)
	content, _ := b.Content(name)
	b.Remove(name)
	e.files = e.disk.Mem.KillClone()
	e.intact = e.survey()
	e.checkPoints("the loss", e.intact)
	if e.chance(0.5) {
		e.stop()
		e.start(b)
	}
	for range 1 + e.rng.IntN(2) {
		if e.chance(0.7) {
			e.note("the segments cannot be listed")
			e.refuse(membucket.OpList, "/segments/")
		}
		e.outlastPoints()
		e.checkReads(false)
		e.stop()
		e.checkIntact("a run with a missing segment")
		e.start(b)
	}

	e.note("%s is back", name)
	b.Set(name, content)
	e.intact = e.survey()
	e.outlastPoints()
	e.checkReads(true)
	if e.isInPoint(r) {
		e.fail("a restore point stays for offset %d of %s, although its segment is back", r.offset, events)
	}
	e.stop()
}

// appendToPoint returns a new record of events that a restore point has.
func (e *emergency) appendToPoint() record {
	for range triesMax {
		if !e.append(events) {
			break
		}
		_ = e.store.SyncTier(ctx) // a damaged point makes it fail
		records := e.model.logs[events]
		if r := records[len(records)-1]; e.isInPoint(r) {
			return r
		}
	}
	e.fail("no restore point gets a record of %s", events)
	return record{}
}

func (e *emergency) isInPoint(r record) bool {
	return slices.ContainsFunc(e.history.bucket.Names(), func(name string) bool {
		_, isPoint := pointID(name)
		return isPoint && recordsOf(e.history.bucket, name)[r.time]
	})
}

// releaseSegmentOf works until a record of events has left the disk, and returns the object that has it.
func (e *emergency) releaseSegmentOf(r record) string {
	l, err := hook.StoreLog(e.store, events)
	e.must(err, "%s", events)
	for try := 0; l.LocalStart() <= r.offset; try++ {
		if try == triesMax {
			e.fail("offset %d of %s stays on the disk", r.offset, events)
		}
		e.append(events)
		_ = e.work(true) // a damaged point makes it fail
	}
	e.checkReads(true)
	table := tier.NewTable(func() (*log.Log, error) { return hook.StoreLog(e.store, tier.StatePartition) })
	entry, found, err := table.Entry(tier.KeyOf(l), r.offset)
	if err != nil || !found {
		e.fail("the table lacks offset %d of %s: %v", r.offset, events, err)
	}
	return entry.Name.String() + object.DataSuffix
}

// outlastPoints lets the store work for longer than the retention of its restore points.
func (e *emergency) outlastPoints() {
	for range 2 {
		_ = e.work(false) // a missing segment makes it fail
		e.pass(2 * retention)
	}
	_ = e.work(false)
}

// refuse makes the store's requests of one kind fail, if their name contains a text.
func (s *site) refuse(op membucket.Op, text string) {
	s.bucket.SetFaults(func(r membucket.Request) membucket.Fault {
		if r.Op == op && strings.Contains(r.Name, text) {
			return membucket.Fault{Err: membucket.ErrInjected}
		}
		return membucket.Fault{}
	})
}

// runUnpublished sets the disk back to a snapshot with the receipt of a point whose put has failed. The next point
// has the same sequence and more records, so that receipt must not count for it.
func (e *emergency) runUnpublished() {
	e.count.Emergencies++
	e.note("%s, with the receipt of a point that was not published", e.name)
	e.start(e.history.bucket)
	e.round(calm)
	e.round(calm)
	e.send(nil, "", latest)
	e.refuse(membucket.OpPut, "/points/")
	if err := e.store.SyncTier(ctx); err == nil {
		e.fail("a round succeeds without its restore point")
	}
	e.site.bucket.SetFaults(nil)
	e.loseWrites(latest)
	e.abandon()
}

// runWithoutReceipt writes a point without a receipt, as an earlier release does. Compaction must then cost the store
// no new id, and a snapshot must not cost it the point.
func (e *emergency) runWithoutReceipt() {
	e.count.Emergencies++
	e.note("%s, with a point that leaves no receipt", e.name)
	e.start(e.history.bucket)
	e.round(calm)
	e.round(calm)
	snapshot, earlier := e.disk.Mem.KillClone(), e.model.clone()
	e.send(nil, "", latest)
	e.compact()
	e.roundWithoutReceipt()
	newest, later := e.newestOf(e.site), e.model.clone()

	setBack := e.chance(0.5)
	if setBack {
		e.note("%s is set back to a snapshot", e.name)
		e.abandon()
		e.model, e.files = earlier, snapshot
		e.start(e.history.bucket)
		for range 3 { // beyond the end of the point
			e.send(nil, "", latest)
		}
	} else {
		if e.chance(0.5) {
			e.send(nil, "", latest)
		}
		e.compact()
		e.crash()
	}
	for range 2 {
		e.send(nil, "", plain)
		e.round(calm)
		e.pass(2 * retention)
		e.round(calm)
		e.crash()
	}
	if setBack {
		if !slices.ContainsFunc(e.points(), func(p oncelog.RestorePoint) bool { return p.ID == newest }) {
			e.fail("the point %s had the last copy of records, and has expired", newest)
		}
		e.restore(newest, []model{later}).abandonAndForget()
	}
	e.abandon()
}

// roundWithoutReceipt does a round while a directory is in the place of the receipt.
func (s *site) roundWithoutReceipt() {
	files, path := s.disk.Mem, dir+"/"+datadir.ReceiptFile
	s.must(datadir.RemoveFile(files, path), "remove the receipt")
	s.must(files.Mkdir(path, 0o700), "block the receipt")
	s.must(files.Mkdir(path+"/full", 0o700), "block the receipt")
	s.round(calm)
	s.must(files.Remove(path+"/full"), "unblock the receipt")
	s.must(datadir.RemoveFile(files, path), "unblock the receipt")
}
