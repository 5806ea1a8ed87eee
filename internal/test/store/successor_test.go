package store

import (
	"errors"
	"fmt"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/store/grouprecord"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// backupKinds has the backups that can take the place of a store. Each function returns a disk whose data directory is a
// backup of m.
var backupKinds = map[string]func(m *powered) *oncelog.MemFS{
	"backup": (*powered).backupDisk,
	"backup of a backup": func(m *powered) *oncelog.MemFS {
		mem := m.backupDisk()
		check(mem.Rename("data", "first"))
		first := must(oncelog.Open("first", oncelog.Options{FS: mem, ReadOnly: true}))
		check(errors.Join(first.Snapshot(m.t.Context(), "data"), first.Close(m.t.Context())))
		return mem
	},
	"backup of release 0.12.0": func(m *powered) *oncelog.MemFS {
		mem := m.backupDisk()
		unmarked, _ := must(datadir.ReadManifest(mem, "data")).WithLost(func(*datadir.Topic) bool { return false })
		unmarked.IDs = must(datadir.ReadManifest(mem, "old")).IDs
		check(unmarked.WithProperties(map[string]string{datadir.SuccessorProperty: ""}).Write(mem, "data"))
		return mem
	},
}

// backupDisk returns a disk on which a backup of m has replaced the data directory.
func (m *powered) backupDisk() *oncelog.MemFS {
	check(m.Snapshot(m.t.Context(), "copy"))
	mem := m.mem.KillClone()
	check(errors.Join(mem.Rename("data", "old"), mem.Rename("copy", "data")))
	return mem
}

// eachBackup runs a test for each kind of backup, with a new store.
func eachBackup(t *testing.T, test func(t *testing.T, m *powered, backUp func() *oncelog.MemFS)) {
	for name, backUp := range backupKinds {
		t.Run(name, func(t *testing.T) {
			m := newPowered(t, oncelog.Options{})
			test(t, m, func() *oncelog.MemFS { return backUp(m) })
		})
	}
}

// TestSuccessor_FencesProducers: a producer cannot commit in a backup, which lacks what it has sent since.
func TestSuccessor_FencesProducers(t *testing.T) {
	eachBackup(t, func(t *testing.T, m *powered, backUp func() *oncelog.MemFS) {
		tx := m.begin(m.producer(0), "v")
		disk := backUp()
		must(tx.Send(t.Context(), "a", message("", "only in the original")))

		restored := m.on(disk)
		if err := restored.commitAs(describe(t, m.Store, "id")); err == nil {
			t.Error("the producer of the original has committed")
		}
		restored.wantEnded("v", "")
		restored.commitAnew()
	})
}

// TestSuccessor_FencesOnce: the producers and members of a restored store survive its restart.
func TestSuccessor_FencesOnce(t *testing.T) {
	eachBackup(t, func(t *testing.T, m *powered, backUp func() *oncelog.MemFS) {
		m.commitAnew()
		m = m.on(backUp())
		m.join("readers", "a")
		m.begin(m.producer(0), "v")
		before := describe(t, m.Store, "id")
		last := must(m.Transactions().NewProducerID(t.Context())).ID

		m = m.on(m.mem.KillClone())
		check(m.commitAs(before))
		m.wantEnded("v", "abg")
		m.wantMembers("readers", 1)
		if next := must(m.Transactions().NewProducerID(t.Context())).ID; next-last > 1_000_000 {
			t.Errorf("after a restart, the producer id %d follows %d", next, last)
		}
	})
}

// TestSuccessor_NewProducerIDs: neither the original nor two copies of the files of one backup assign the same ids.
func TestSuccessor_NewProducerIDs(t *testing.T) {
	for name, before := range map[string]func(m *powered){
		"no ids reserved":    func(*powered) {},
		"ids reserved":       func(m *powered) { must(m.Transactions().NewProducerID(m.t.Context())) },
		"a high id in a log": func(m *powered) { m.appendAs(1 << 55) },
	} {
		t.Run(name, func(t *testing.T) {
			eachBackup(t, func(t *testing.T, m *powered, backUp func() *oncelog.MemFS) {
				before(m)
				disk := backUp()
				assigned := map[int64]bool{}
				check(m.Close(t.Context())) // Each start begins a new block of ids.
				for _, mem := range []*oncelog.MemFS{m.mem, disk.KillClone(), disk.KillClone()} {
					id := must(m.on(mem).Transactions().NewProducerID(t.Context())).ID
					if assigned[id] {
						t.Errorf("the producer id %d is assigned twice", id)
					}
					assigned[id] = true
				}
			})
		})
	}
}

// TestSuccessor_RebuiltManifest: a store that has lost its manifest assigns no id of a producer that has sent nothing
// yet. Its ids are above those with which a new manifest begins.
func TestSuccessor_RebuiltManifest(t *testing.T) {
	const path = "data/" + datadir.ManifestFile
	for name, lose := range map[string]func(mem *oncelog.MemFS){
		"missing": func(mem *oncelog.MemFS) { check(mem.Remove(path)) },
		"repaired": func(mem *oncelog.MemFS) {
			check(vfs.Replace(mem, path, []byte("damaged")))
			must(oncelog.Repair(t.Context(), "data", oncelog.RepairOptions{FS: mem, Apply: true}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := newPowered(t, oncelog.Options{})
			m.appendAs(1 << 55)
			m.begin(m.producer(0), "v")
			before := describe(t, m.Store, "id")
			quiet := must(m.Transactions().NewProducerID(t.Context())).ID
			m.join("g", "a")
			m = m.on(m.mem.KillClone()) // Its Close leaves the transaction ongoing.
			check(m.Close(t.Context()))
			lose(m.mem)

			m = m.on(m.mem)
			if id := must(m.Transactions().NewProducerID(t.Context())).ID; id < quiet+1_000_000 {
				t.Errorf("the producer id %d follows %d", id, quiet)
			}
			if err := m.commitAs(before); err == nil {
				t.Error("the old producer has committed")
			}
			m.wantMembers("g", 0)
		})
	}
}

// appendAs appends a batch with a producer id that the store has not assigned.
func (m *powered) appendAs(id int64) {
	var b batch.Builder
	b.Reset(nil, batch.BuilderOptions{Producer: batch.Producer{ID: id}})
	b.Add(1, nil, []byte("chosen"))
	must(m.Append(m.t.Context(), partitionA, must(b.Finish()), oncelog.AppendOptions{}))
}

// TestSuccessor_KeepsPrepared: the database decides a prepared transaction in a backup, also after a restart, unless
// the database has continued beyond the backup.
func TestSuccessor_KeepsPrepared(t *testing.T) {
	for _, c := range []struct {
		isPrepared bool   // whether the second transaction is prepared at the time of the backup, or has not begun
		stored     int    // the number of the last transaction that the database has
		second     string // where the second transaction is shown
		err        error
	}{
		{isPrepared: true, stored: 1},
		{isPrepared: true, stored: 2, second: "abg"},
		{isPrepared: true, stored: 3, err: oncelog.ErrDiverged},
		{stored: 1},
		{stored: 2, err: oncelog.ErrDiverged},
	} {
		t.Run(fmt.Sprintf("prepared=%t,stored=%d", c.isPrepared, c.stored), func(t *testing.T) {
			eachBackup(t, func(t *testing.T, m *powered, backUp func() *oncelog.MemFS) {
				p := m.resolved("")
				first := m.commitPrepared(p, "first")
				var disk *oncelog.MemFS
				if !c.isPrepared {
					disk = backUp()
				}
				tx, second := m.prepare(p, "second")
				if c.isPrepared {
					disk = backUp()
				}
				check(tx.Commit(t.Context()))
				ids := []oncelog.PreparedID{first, second, m.commitPrepared(p, "third")}

				check(m.on(disk).Close(t.Context()))
				m = m.on(disk)
				p = m.successor()
				if err := p.Resolve(t.Context(), ids[c.stored-1]); !errors.Is(err, c.err) {
					t.Fatalf("Resolve returns %v, want %v", err, c.err)
				}
				if c.err == nil {
					m.commitPrepared(p, "next")
					m.wantEnded("first", "abg")
					m.wantEnded("second", c.second)
					m.wantEnded("next", "abg")
				}
			})
		})
	}
}

// join records a member of a classic group, as a broker does, and commits an offset of each topic.
func (m *powered) join(group string, topics ...string) {
	ctx := m.t.Context()
	check(owner.Inside(m.Store).CreateStateTopic(ctx, offsetsTopic))
	for _, name := range topics {
		offsets := []oncelog.OffsetCommit{oncelog.OffsetOf(oncelog.TopicPartition{Topic: name}, 0)}
		check(m.Groups().Commit(ctx, group, offsets, oncelog.CommitOptions{}))
	}
	stored := grouprecord.Classic{ProtocolType: "consumer", Generation: 1, Members: []grouprecord.ClassicMember{{ID: "m"}}}
	var b batch.Builder
	b.Reset(nil, batch.Plain)
	b.Add(1, grouprecord.AppendKey(nil, grouprecord.TypeClassic, group), grouprecord.AppendClassic(nil, &stored))
	l := must(owner.Inside(m.Store).Log(oncelog.TopicPartition{Topic: offsetsTopic}))
	must(l.Append(ctx, must(b.Finish()), log.AppendOptions{Origin: log.OriginCoordinator}))
	m.sync(offsetsTopic)
}

func (m *powered) wantMembers(group string, want int) {
	m.t.Helper()
	if got := must(m.Groups().Describe(m.t.Context(), group)).Members; got != want {
		m.t.Errorf("the group %q has %d members, want %d", group, got, want)
	}
}

// TestSuccessor_RemovesMembers: a member may have read beyond a backup, so it must join again.
func TestSuccessor_RemovesMembers(t *testing.T) {
	eachBackup(t, func(t *testing.T, m *powered, backUp func() *oncelog.MemFS) {
		m.join("g", "a")
		m.join("without offsets")
		restored := m.on(backUp())
		restored.wantMembers("g", 0)
		restored.wantMembers("without offsets", 0)
		restored.wantCommitted(0)
		m.wantMembers("g", 1)
	})
}

// TestPowerLoss_Members: only the members that may have read lost records must join again.
func TestPowerLoss_Members(t *testing.T) {
	m := newPowered(t, oncelog.Options{})
	check(m.CreateTopic(t.Context(), "unflushed", oncelog.TopicConfig{Durability: oncelog.DurabilityOS}))
	m.join("safe", "a")
	m.join("ahead", "a", "unflushed")
	m.on(m.mem.KillClone()).wantMembers("ahead", 1)

	m = m.losePower()
	m.wantMembers("safe", 1)
	m.wantMembers("ahead", 0)
	m.losePower().wantMembers("ahead", 0)

	eachPath(t, oncelog.DurabilityOS, 0, func(t *testing.T, m *powered) {
		m.join("g", "a")
		m.on(m.mem.KillClone()).wantMembers("g", 1)
		m.losePower().losePower().wantMembers("g", 0)
	})
}
