package store

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// idleExpiration is the ProducerExpiration of an idleBed.
const idleExpiration = 100 * time.Minute

// idleBed opens a store or a log repeatedly. It must run in a bubble of synctest.
type idleBed struct {
	t     *testing.T
	kind  string // "store", "manual store" or "log"
	mem   *vfs.Mem
	shift time.Duration // of the wall clock in the next run

	store *oncelog.Store
	log   *log.Log
}

func forEachIdleBed(t *testing.T, test func(*idleBed)) {
	for _, kind := range []string{"store", "manual store", "log"} {
		t.Run(kind, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := &idleBed{t: t, kind: kind, mem: vfs.NewMem()}
				b.open()
				if b.store != nil {
					check(b.store.CreateTopic(t.Context(), "t", oncelog.TopicConfig{}))
				}
				defer b.close()
				test(b)
			})
		})
	}
}

func (b *idleBed) open() {
	shift := b.shift
	now := func() time.Time { return time.Now().Add(shift) }
	if b.kind == "log" {
		b.log = must(log.Open("t-0", log.Options{FS: b.mem, Now: now, Config: log.Config{ProducerExpiration: idleExpiration}}))
		return
	}
	b.store = must(oncelog.Open("data", oncelog.Options{FS: b.mem, Now: now, ProducerExpiration: idleExpiration, Manual: b.kind != "store"}))
}

func (b *idleBed) close() {
	if b.store != nil {
		check(b.store.Close(context.Background()))
		return
	}
	must(b.log.Close(context.Background()))
}

// restart ends the run, cleanly or as a killed process, and begins the next one.
func (b *idleBed) restart(killed bool) {
	next := b.mem
	if killed {
		next = b.mem.KillClone()
	}
	b.close()
	b.mem = next
	b.open()
}

func (b *idleBed) pass(d time.Duration) {
	for ; d > 0; d -= 10 * time.Second {
		time.Sleep(10 * time.Second)
		if b.kind == "manual store" {
			b.store.Work(b.t.Context())
		}
	}
	synctest.Wait()
}

// send appends a batch with a very old timestamp, and returns its offset.
func (b *idleBed) send(id int64, sequence int32) int64 {
	var w batch.Builder
	w.Reset(nil, batch.BuilderOptions{Producer: batch.Producer{ID: id}, BaseSequence: sequence, LeaderEpoch: batch.None})
	w.Add(1000, nil, []byte("v"))
	if b.store != nil {
		return must(b.store.Append(b.t.Context(), partition(0), must(w.Finish()), oncelog.AppendOptions{})).BaseOffset
	}
	return must(b.log.Append(b.t.Context(), must(w.Finish()), log.AppendOptions{})).BaseOffset
}

func (b *idleBed) knows(id int64) bool {
	if b.store == nil {
		_, known := b.log.Producer(id)
		return known
	}
	_, known, err := must(b.store.Find(partition(0))).Producer(id)
	check(err)
	return known
}

func (b *idleBed) idlePath() string {
	if b.store == nil {
		return "t-0/" + segment.IdleName
	}
	return "data/t-0/" + segment.IdleName
}

// TestProducers_ExpireAcrossRestarts adds one producer in each of many short runs. None may expire before it has been
// idle for the expiration in running time, and none may stay much longer.
func TestProducers_ExpireAcrossRestarts(t *testing.T) {
	sample.Slow(t)
	const run = idleExpiration / 5
	for name, c := range map[string]struct {
		killed  bool
		longest time.Duration
	}{"closed": {false, idleExpiration + run}, "killed": {true, 2*idleExpiration + run}} {
		t.Run(name, func(t *testing.T) {
			forEachIdleBed(t, func(b *idleBed) {
				for newest := range int64(14) {
					b.send(newest, 0)
					b.pass(run - 10*time.Second)
					for id := range newest + 1 {
						idle := time.Duration(newest-id+1) * (run - 10*time.Second)
						known := b.knows(id)
						if (!known && idle < idleExpiration) || (known && idle > c.longest) {
							b.t.Fatalf("producer %d has been idle for %v, and is known: %t", id, idle, known)
						}
					}
					b.restart(c.killed)
				}
			})
		})
	}
}

// TestProducers_DowntimeIsNoIdleTime retries a batch after many long stops and steps of the clock.
func TestProducers_DowntimeIsNoIdleTime(t *testing.T) {
	const year = 365 * 24 * time.Hour
	forEachIdleBed(t, func(b *idleBed) {
		b.send(7, 0)
		for i := range 30 {
			b.pass(2 * time.Minute)
			b.shift += year
			if i == 20 {
				b.shift = -year
			}
			b.restart(i%3 == 0)
		}
		b.pass(time.Minute)
		if offset := b.send(7, 0); offset != 0 {
			b.t.Errorf("the retry was stored again, at offset %d", offset)
		}
	})
}

// TestProducers_StaleIdleTimes puts an old or damaged file back, after one of two producers has written again.
func TestProducers_StaleIdleTimes(t *testing.T) {
	for name, isDamaged := range map[string]bool{"old": false, "damaged": true} {
		t.Run(name, func(t *testing.T) {
			forEachIdleBed(t, func(b *idleBed) {
				b.send(1, 0)
				b.send(2, 0)
				b.pass(idleExpiration * 8 / 10)
				b.restart(false)
				file := must(vfs.ReadFile(b.mem, b.idlePath(), 1<<20))
				if isDamaged {
					file[len(file)-5]++
				}
				b.send(1, 1)
				b.close()
				check(vfs.Replace(b.mem, b.idlePath(), file))
				b.open()
				b.pass(idleExpiration / 2)
				if offset := b.send(1, 1); offset != 2 {
					b.t.Errorf("the retry was stored again, at offset %d", offset)
				}
				if known := b.knows(2); known != isDamaged {
					b.t.Errorf("the idle producer is known: %t", known)
				}
			})
		})
	}
}

// TestProducers_IdleTimesOfALongerLog gives a log the file of a longer one, as if it had lost its end. The producer
// then sends the lost batch again, which restores exactly the state that the file has.
func TestProducers_IdleTimesOfALongerLog(t *testing.T) {
	forEachIdleBed(t, func(b *idleBed) {
		b.send(1, 0)
		b.close()
		shorter := b.mem.KillClone()
		b.open()
		b.send(1, 1)
		b.pass(idleExpiration * 8 / 10)
		b.close()
		check(vfs.Replace(shorter, b.idlePath(), must(vfs.ReadFile(b.mem, b.idlePath(), 1<<20))))
		b.mem = shorter
		b.open()
		b.send(1, 1)
		b.restart(true)
		b.pass(idleExpiration / 2)
		if offset := b.send(1, 1); offset != 1 {
			b.t.Errorf("the retry was stored again, at offset %d", offset)
		}
	})
}

// Each run is far shorter than a ten-thousandth of the expiration. The old producers lack ten of them.
func TestProducers_VeryShortRunsCount(t *testing.T) {
	sample.Slow(t)
	const old, run = 40, 100 * time.Millisecond
	forEachIdleBed(t, func(b *idleBed) {
		for id := range int64(old) {
			b.send(id, 0)
		}
		b.pass(idleExpiration - 30*time.Second)
		time.Sleep(30*time.Second - 10*run)
		b.restart(false)
		for n := range int64(12) {
			if n < 10 && !b.knows(0) {
				b.t.Fatalf("the producer was forgotten %v early", time.Duration(10-n)*run)
			}
			b.send(old+n, 0)
			time.Sleep(run)
			b.restart(false)
		}
		synctest.Wait()
		if b.knows(0) || !b.knows(old) {
			b.t.Errorf("the expired producer is known: %t; the recent one: %t", b.knows(0), b.knows(old))
		}
	})
}

// No time passes in these runs. The producer with the id 1<<40 belongs to another process, and may retry at any time.
func TestProducers_OwnOnesEndWithTheStore(t *testing.T) {
	forEachIdleBed(t, func(b *idleBed) {
		if b.store == nil {
			return
		}
		const runs, remote = 40, 1 << 40
		b.send(remote, 0)
		for range runs {
			p := must(b.store.NewProducer(b.t.Context(), oncelog.ProducerOptions{}))
			must(p.Send(b.t.Context(), "t", message("", "x")))
			b.restart(false)
		}
		if n := b.store.Metrics().Producers; n > runs/2 {
			b.t.Errorf("%d runs have left %d producers", runs, n)
		}
		if offset := b.send(remote, 0); offset != 0 {
			b.t.Errorf("the retry was stored again at offset %d", offset)
		}
		if n := len(valuesOf(b.t, b.store, oncelog.ReadCommitted)); n != runs+1 {
			b.t.Errorf("%d records, want %d", n, runs+1)
		}
	})
}

// A program that has asked for the id of its producer may build batches with it, and retry them in its next run.
func TestProducers_KnownIDOutlastsTheStore(t *testing.T) {
	forEachIdleBed(t, func(b *idleBed) {
		if b.store == nil {
			return
		}
		var ids []int64
		for range 20 {
			id := must(b.store.NewProducer(b.t.Context(), oncelog.ProducerOptions{})).ID().ID
			b.send(id, 0)
			ids = append(ids, id)
		}
		b.restart(false)
		for i, id := range ids {
			if offset := b.send(id, 0); offset != int64(i) {
				b.t.Errorf("the retry of offset %d was stored again at offset %d", i, offset)
			}
		}
	})
}
