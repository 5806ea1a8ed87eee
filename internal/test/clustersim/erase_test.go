package clustersim

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/cluster/node"
)

// filesWith returns the files of running nodes that contain a text.
func (w *world) filesWith(text string) (names []string) {
	for _, p := range w.processes() {
		for name, content := range contents(w, p.files, dir) {
			if strings.Contains(content, text) {
				names = append(names, p.address+"/"+name)
			}
		}
	}
	return names
}

// putOffErasure keeps the erasure that follows each startup from replacing the files of the Raft log during a story.
func putOffErasure(o *node.Options) { o.Store.ErasureTime = time.Hour }

// removals are the ways in which a record is removed. Each stores one with a secret, and returns its removal.
var removals = map[string]func(p *producer) (remove func()){
	"DeleteRecords": func(p *producer) func() {
		p.write(short, "", 10)
		return func() { p.deleteRecords(p.ends[short]) }
	},
	"deletion of the topic": func(p *producer) func() {
		p.create("gone", oncelog.TopicConfig{Partitions: 1})
		p.write(oncelog.TopicPartition{Topic: "gone"}, "", 10)
		return func() {
			p.w.do("delete", func(s *oncelog.Store) error { return s.DeleteTopic(ctx, "gone") })
			delete(p.topics, "gone")
		}
	},
	"compaction": func(p *producer) func() {
		p.write(latest, "key", 10)
		return func() {
			p.write(latest, "key", 10)
			p.w.sleep(4 * time.Second)
			for _, at := range p.w.processes() {
				p.w.must(at.use(at.node.Role(), time.Minute, func(s *oncelog.Store) error {
					_, err := s.Compact(ctx, latest, oncelog.CompactOptions{Active: true})
					return err
				}))
			}
		}
	},
}

func TestErase_RemovedRecordLeavesEveryFile(t *testing.T) {
	for name, store := range removals {
		t.Run(name, func(t *testing.T) {
			play(t, func(w *world) {
				w.configure = func(o *node.Options) { o.Store.CheckpointInterval, o.KeepBytes = time.Hour, 1<<30 }
				m, p := running3(w)
				w.sleep(time.Minute)
				remove := store(m.newProducer("secret"))
				for range 40 { // the file with the secret is trimmed, and could be used again
					p.write(events[0], "", 5000)
				}
				if w.sleep(time.Minute); !strings.Contains(strings.Join(w.filesWith("secret/1"), " "), ".raft") {
					w.fail("no Raft log has the record before its removal")
				}
				away := w.followers()[0]
				away.kill()
				remove()
				if w.sleep(15 * time.Second); w.filesWith("secret/1") != nil {
					w.fail("the removed record is still in %v", w.filesWith("secret/1"))
				}
				w.startAll()
				m.check()
			})
		})
	}
}

// The node is killed between the removal and the erasure, and nothing is removed after its restart.
func TestErase_AfterRestart(t *testing.T) {
	play(t, func(w *world) {
		m, _ := running3(w)
		removals["DeleteRecords"](m.newProducer("secret"))()
		for _, p := range w.processes() {
			p.stop()
		}
		w.startAll()
		if w.sleep(15 * time.Second); w.filesWith("secret/1") != nil {
			w.fail("the removed record is still in %v", w.filesWith("secret/1"))
		}
		m.check()
	})
}

// A member that answers greetings and gets no entries keeps its claim on them, so it needs no copy.
func TestErase_WaitsForAMemberThatCatchesUp(t *testing.T) {
	play(t, func(w *world) {
		m, _ := running3(w)
		slow := w.followers()[0]
		copies := slow.node.Status().Copies
		w.drops = func(_ *process, to string, _ []byte) bool { return to == slow.address }
		removals["DeleteRecords"](m.newProducer("secret"))()
		w.sleep(time.Minute)
		w.drops = nil
		if m.check(); slow.node.Status().Copies != copies {
			w.fail("the entries were erased under a member that needed them")
		}
		if w.sleep(15 * time.Second); w.filesWith("secret/1") != nil {
			w.fail("the removed record is still in %v", w.filesWith("secret/1"))
		}
	})
}

// The erasure drops the entries that a stopped node lacks. It then copies those records, and not the partition.
func TestErase_AbsentMemberCopiesWhatItMissed(t *testing.T) {
	play(t, func(w *world) {
		m, p := running3(w)
		for i := range 100 {
			p.write(latest, fmt.Sprint("key", i), 500)
		}
		w.awaitSync()
		away := w.followers()[0]
		away.stop()
		removals["compaction"](p)()
		w.sleep(time.Minute)
		w.startAll()
		m.check()
		if s := away.machine.process.node.Status(); s.Copies == 0 || s.CopiedBytes > 10_000 {
			w.fail("the node has made %d copies with %d bytes, want one that is much smaller than 50,000 bytes", s.Copies, s.CopiedBytes)
		}
	})
}

// Erasures begin sooner than they give up on a member, also those that follow the startup of the others.
func TestErase_ShortAbsenceNeedsNoCopy(t *testing.T) {
	for name, meanwhile := range map[string]func(*producer){
		"removal": func(p *producer) { removals["DeleteRecords"](p)() },
		"restart of the others": func(p *producer) {
			p.writeSome(5)
			stopped := p.w.processes()
			for _, other := range stopped {
				other.kill()
			}
			for _, other := range stopped {
				p.w.boot(other.machine)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			play(t, func(w *world) {
				m, p := running3(w)
				w.sleep(20 * time.Second)
				away := w.followers()[0]
				away.stop()
				meanwhile(p)
				w.sleep(8 * time.Second)
				back := w.boot(away.machine)
				m.check()
				if back.node.Status().Copies > 0 {
					w.fail("an absence of 8 s has needed a copy")
				}
			})
		})
	}
}

// With a longer time for erasure, a restart needs no copy whenever the removal comes, and that time is still kept.
func TestErase_WaitsForARestartWithinItsTime(t *testing.T) {
	const promised = 5 * time.Minute
	play(t, func(w *world) {
		w.configure = func(o *node.Options) { o.Store.ErasureTime, o.KeepBytes = promised, 1<<30 }
		m, p := running3(w)
		away := w.followers()[0].machine
		for range 2 { // An erasure begins during one of these absences.
			away.process.stop()
			removals["DeleteRecords"](p)()
			w.sleep(2 * time.Minute)
			back := w.boot(away)
			w.awaitSync()
			if back.node.Status().Copies > 0 {
				w.fail("a restart has needed a copy")
			}
		}
		remove := removals["DeleteRecords"](m.newProducer("secret"))
		remove()
		w.sleep(promised / 2)
		away.process.kill()
		w.sleep(promised / 2)
		if files := w.filesWith("secret/1"); files != nil {
			w.fail("the removed record is still in %v", files)
		}
		w.startAll()
		m.check()
	})
}
