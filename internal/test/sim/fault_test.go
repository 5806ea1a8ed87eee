package sim

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/test/rig"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
)

// fault is a way in which the n-th operation fails.
type fault struct {
	name string
	arm  func(h *history, n int)
}

var faults = []fault{
	{"fail", func(h *history, n int) { h.disk.failIn(n, faultfs.Fail, syscall.EIO) }},
	{"no_space", func(h *history, n int) {
		h.disk.failIn(n, faultfs.Fail, syscall.ENOSPC, faultfs.Write, faultfs.Allocate, faultfs.Rename, faultfs.Mkdir)
	}},
	{"short_write", func(h *history, n int) { h.disk.failIn(n, faultfs.Short, syscall.EIO, faultfs.Write) }},
	{"torn_write", func(h *history, n int) { h.disk.failIn(n, faultfs.Torn, syscall.EIO, faultfs.Write) }},
	{"lost_sync", func(h *history, n int) { h.disk.failIn(n, faultfs.Lose, syscall.EIO, faultfs.Sync) }},
	{"lost_write_back", func(h *history, n int) { h.disk.failIn(n, faultfs.LoseLater, syscall.EIO, faultfs.Write) }},
	{"kill", func(h *history, n int) { h.disk.CrashIn(n, false) }},
	{"power", func(h *history, n int) { h.disk.CrashIn(n, false) }},
	{"torn_power", func(h *history, n int) { h.disk.CrashIn(n, true) }},
}

// TestEveryOperationFails runs a script of all writing operations with the n-th operation of
// the file system failing, for n = 0, 1, 2 … until the script completes without a failure.
// After each run everything guaranteed must be there, also after a power loss.
func TestEveryOperationFails(t *testing.T) {
	sample.Slow(t)
	for _, f := range faults {
		for life := range script {
			for _, system := range []string{"store", "bare", "alone"} {
				t.Run(fmt.Sprintf("%s/life=%d/%s", f.name, life, system), func(t *testing.T) {
					t.Parallel()
					failed := 0
					// The seed is n, so histories differ in length, and a single one without a
					// failure is not the end.
					for n, missed := 0, 0; missed < 8; {
						at, came := runScript(t, f, life, system, n)
						if !came {
							missed++
							n++
							continue
						}
						failed, missed = failed+1, 0
						n = at + sample.Size(1, 5)
						if sample.IsRace {
							n = at + 13
						}
					}
					t.Logf("%d operations failed", failed)
					if failed < sample.Size(3, 1) {
						t.Errorf("only %d operations failed", failed)
					}
				})
			}
		}
	}
}

// runScript runs the script with a failure in one of its lives, at operation n of that life or
// the first possible one after it. It returns the operation at which the failure happened.
func runScript(t *testing.T, f fault, life int, system string, n int) (at int, came bool) {
	bare := system != "store"
	h := newHistory(uint64(n), true)
	h.use(setup{
		bare: bare, alone: system == "alone", direct: bare, replicated: bare, memory: 1 << 20, journal: wal.JournalBytesMin, tail: 256 << 10,
		shareBytes: rig.PortionBytes(0), // the same for every n
		overlaps:   rig.Overlaps(0),
		cutBytes:   rig.CutBytes(16),
	})
	armed, from := h.disk, 0
	defer func() {
		switch r := recover().(type) {
		case nil:
		case inconclusive:
			at, came = armed.happenedAt-from, true
		case *rig.Violation:
			t.Fatalf("operation %d: %s\n%s\n%s", n, r.What, strings.Join(r.Trace[max(len(r.Trace)-40, 0):], "\n"), r.What)
		default:
			panic(r)
		}
	}()
	for i := range life {
		h.runActs(script[i])
	}
	armed, from = h.disk, h.disk.FS.Count()
	f.arm(h, n)
	h.runActs(script[life])
	came = armed.happened
	h.disk.CrashAt = rig.Never
	h.disk.disarm()
	if f.name == "kill" || n%2 == 0 && !came {
		h.nextLife(lossKill)
	} else {
		h.nextLife(lossPower)
	}
	for range 2 {
		if !h.begin() {
			h.fail("the store does not open")
		}
		h.quiesce()
		h.nextLife(lossPower)
	}
	return armed.happenedAt - from, came
}

// runActs runs one life of the script, until its end or its crash.
func (h *history) runActs(acts []func(h *history)) {
	if !h.begin() {
		return
	}
	for _, act := range acts {
		if h.now += 1000; !h.dead() {
			act(h)
		}
	}
}

// each returns a function that calls do for every available partition.
func each(do func(h *history, p *partition, l *log.Log)) func(h *history) {
	return func(h *history) {
		for _, p := range h.partitions() {
			if l := h.log(p); l != nil && !h.dead() {
				do(h, p, l)
				if l, err := h.sys.partition(p.tp); err == nil {
					h.observe(p, l)
				}
			}
		}
	}
}

// scripted appends the next batch of a producer, or one without a producer.
func scripted(id int64, n int, noWait bool) func(h *history) {
	return each(func(h *history, p *partition, l *log.Log) {
		e := h.plainBatch(p)
		if id > 0 {
			producer, sequence := batch.Producer{ID: id}, int32(0)
			if s := p.state.producers[id]; s != nil {
				producer.Epoch = s.epoch
				if k := len(s.batches); k > 0 {
					sequence = batch.AddSequence(s.batches[k-1].last, 1)
				}
			}
			e = h.producerBatch(p, producer, sequence, n, isTransactional(id))
		}
		h.append(p, l, e, log.AppendOptions{NoWait: noWait})
	})
}

func scriptedMarker(id int64, commit bool) func(h *history) {
	return each(func(h *history, p *partition, l *log.Log) {
		m := batch.Marker{Producer: batch.Producer{ID: id}, Commit: commit, Timestamp: h.now}
		h.appendMarker(p, l, h.stamped(p, batch.AppendMarker(nil, m), &m, []int64{h.now}, p.end()), log.MarkerOptions{})
	})
}

func scriptedTopic(name string, level log.Durability) func(h *history) {
	return func(h *history) {
		if h.bare || h.find(name) != nil {
			return
		}
		c := catalog.TopicConfig{Partitions: 1, Durability: level, SegmentBytes: 1500, IndexIntervalBytes: 1, Cleanup: catalog.CleanupDelete, RetentionBytes: 4000}
		p := newPartition(topic.Partition{Topic: name}, h.logConfig(c), false)
		h.create(&topicModel{name: name, config: c, uncertain: true, parts: []*partition{p}})
	}
}

var (
	roll          = each(func(h *history, p *partition, l *log.Log) { h.allow(p, "roll", l.Roll()) })
	truncate      = each(func(h *history, p *partition, l *log.Log) { h.truncate(p, l) })
	retain        = each(func(h *history, p *partition, l *log.Log) { h.retain(p, l) })
	retry         = each(func(h *history, p *partition, l *log.Log) { h.retryAll(p, l) })
	deleteRecords = each(func(h *history, p *partition, l *log.Log) { h.deleteRecords(p, l) })
	beginEpoch    = each(func(h *history, p *partition, l *log.Log) { h.beginEpoch(p, l) })
	advance       = each(func(h *history, p *partition, l *log.Log) {
		if p.replicated {
			h.advance(p, l)
		}
	})
	work = func(h *history) { h.sys.work(); h.observeAll() }
)

// script has all writing operations, in two lives: the work on a new directory with a clean
// close, and what follows it.
var script = [][]func(h *history){
	{
		scriptedTopic("t0", log.DurabilityFsync), scriptedTopic("t1", log.DurabilityOS),
		scripted(0, 1, false), scripted(firstPlain, 2, false), scripted(firstTransactional, 2, false),
		roll, scripted(firstPlain, 1, true), work,
		scriptedMarker(firstTransactional, false), scripted(firstTransactional+1, 3, false),
		(*history).checkpoint, roll, scripted(0, 2, false), beginEpoch,
		scripted(firstPlain, 3, false), work, scriptedMarker(firstTransactional+1, true),
		advance, deleteRecords, scripted(0, 4, true), scripted(firstPlain+1, 2, true), truncate,
		scripted(firstPlain+1, 2, false), roll, scripted(0, 1, false), retain, retry,
		func(h *history) {
			if t := h.find("t1"); t != nil {
				h.alone(func() { h.alterTopic(t) })
			}
		},
		scripted(firstTransactional, 1, false), (*history).syncAll,
		func(h *history) {
			if t := h.find("t0"); t != nil {
				h.alone(func() { h.deleteTopic(t) })
			}
		},
		scriptedTopic("t0", log.DurabilityFsync), scripted(firstPlain, 2, false),
		(*history).closeScript,
	},
	{
		scripted(firstPlain, 1, false), scripted(firstTransactional+2, 2, true), roll,
		scripted(0, 1, false), truncate, (*history).closeScript,
	},
}

// closeScript closes the store if nothing failed. Otherwise the life ends here.
func (h *history) closeScript() {
	if !h.disk.failed && !h.anyLatched() {
		h.end(false)
	}
}
