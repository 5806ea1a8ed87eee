package store

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/log"
)

// Machines that restart more often than their segments reach an age.

// restartAge is the retention and the segment age in a restartBed.
const restartAge = 100 * time.Minute

// restartBed is a store with the topic "t", on a simulated clock.
type restartBed struct {
	t     *testing.T
	clock *testClock
	mem   *oncelog.MemFS
	o     oncelog.Options
	s     *oncelog.Store
}

func newRestartBed(t *testing.T, o oncelog.Options, retention time.Duration) *restartBed {
	b := &restartBed{t: t, clock: newClock(time.Date(2027, 1, 1, 8, 7, 0, 0, time.UTC)), mem: oncelog.NewMemFS(), o: o}
	b.o.Manual, b.o.Now = true, b.clock.Now
	if !o.Direct {
		b.o.JournalBytes, b.o.TailBytes = 256<<10, 256<<10
	}
	b.open()
	config := oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete, RetentionAge: retention, SegmentAge: restartAge}
	check(b.s.CreateTopic(t.Context(), "t", config))
	t.Cleanup(func() { check(b.s.Close(t.Context())) })
	return b
}

func (b *restartBed) open() {
	b.mem.SetClock(b.clock.Now)
	b.o.FS = b.mem
	b.s = must(oncelog.Open("data", b.o))
}

// restartWays has the ways in which a run can end. Each leaves the files in b.mem.
var restartWays = map[string]func(b *restartBed){
	"close":      func(b *restartBed) { check(b.s.Close(b.t.Context())) },
	"kill":       func(b *restartBed) { b.mem = b.mem.KillClone() },
	"power loss": func(b *restartBed) { b.mem = b.mem.CrashClone(oncelog.CrashOptions{KeepUnsynced: 1}) },
}

func (b *restartBed) live(d time.Duration) {
	for ; d > 0; d -= time.Minute {
		b.clock.add(time.Minute)
		b.s.Work(b.t.Context())
	}
}

func (b *restartBed) add(timestamp int64) {
	must(b.s.Append(b.t.Context(), partition(0), batchAt(timestamp), oncelog.AppendOptions{}))
}

func (b *restartBed) isEmpty() bool {
	offsets := must(must(b.s.Find(partition(0))).Offsets())
	return offsets.LogStart == offsets.LogEnd
}

// batchAt returns a batch with one record. Like a Kafka client, it takes any timestamp.
func batchAt(timestamp int64) batch.Batch {
	const crcPos, firstTimePos, maxTimePos = 17, 27, 35
	b := recordsOf(batch.Plain, "v")
	binary.BigEndian.PutUint64(b[firstTimePos:], uint64(timestamp))
	binary.BigEndian.PutUint64(b[maxTimePos:], uint64(timestamp))
	binary.BigEndian.PutUint32(b[crcPos:], crc32.Checksum(b[crcPos+4:], crc32.MakeTable(crc32.Castagnoli)))
	return b
}

// Records without a timestamp expire by the time of their file.
func TestRestarts_KeepAgeOfQuietTopic(t *testing.T) {
	for mode, o := range map[string]oncelog.Options{"fsync": {}, "os": {Durability: oncelog.DurabilityOS}, "direct": {Direct: true}} {
		for way, stop := range restartWays {
			t.Run(mode+"/"+way, func(t *testing.T) {
				b := newRestartBed(t, o, restartAge)
				b.add(batch.None)
				for range 3 {
					b.live(30 * time.Minute)
					stop(b)
					b.open()
				}
				b.live(9 * time.Minute)
				if b.isEmpty() {
					t.Fatal("the record is gone before its time")
				}
				b.live(12 * time.Minute)
				if !b.isEmpty() {
					t.Error("the record is still there after its time")
				}
			})
		}
	}
}

// The file has an old time if only the journal has the newest record.
func TestRestarts_KeepRecordFromJournalYoung(t *testing.T) {
	b := newRestartBed(t, oncelog.Options{}, restartAge)
	b.add(batch.None)
	b.live(90 * time.Minute)
	b.add(batch.None)
	b.mem = b.mem.KillClone()
	b.open()
	b.live(90 * time.Minute)
	if b.isEmpty() {
		t.Error("the second record is gone before its time")
	}
}

// A log on its own is recovered at each opening.
func TestRestarts_KeepAgeOfLogOnItsOwn(t *testing.T) {
	clock, mem := newClock(time.Date(2027, 1, 1, 8, 0, 0, 0, time.UTC)), oncelog.NewMemFS()
	mem.SetClock(clock.Now)
	written := clock.Now()
	for run := range 3 {
		l := must(log.Open("wal", log.Options{FS: mem, Now: clock.Now}))
		if run == 0 {
			must(l.Append(t.Context(), batchAt(batch.None), log.AppendOptions{}))
		}
		clock.add(time.Hour)
		must(l.Close(t.Context()))
		if modified := must(mem.Stat("wal/00000000000000000000.log")).ModTime(); !modified.Equal(written) {
			t.Errorf("the segment has the time %v after run %d, want %v", modified, run, written)
		}
	}
}

// Segments are replaced about once in each SegmentAge, and not at each start.
func TestRestarts_RollWithoutUsableTimestamps(t *testing.T) {
	const year = 365 * 24 * 60 * 60 * 1000
	for name, timestamp := range map[string]func(run int, now int64) int64{
		"none":              func(int, int64) int64 { return batch.None },
		"all in the future": func(_ int, now int64) int64 { return now + year },
		"first before 1970": func(run int, now int64) int64 { return map[bool]int64{true: -year, false: now}[run == 0] },
		"first in future":   func(run int, now int64) int64 { return map[bool]int64{true: now + year, false: now}[run == 0] },
	} {
		for way, stop := range restartWays {
			t.Run(fmt.Sprint(name, "/", way), func(t *testing.T) {
				const runs, length = 16, restartAge / 4
				b := newRestartBed(t, oncelog.Options{Direct: true}, 1000*restartAge)
				for run := range runs {
					b.add(timestamp(run, b.clock.Now().UnixMilli()))
					b.live(length)
					stop(b)
					b.open()
				}
				if n := b.s.Metrics().Segments; n < 3 || n > 5 {
					t.Errorf("the log has %d segments after four times their age", n)
				}
			})
		}
	}
}
