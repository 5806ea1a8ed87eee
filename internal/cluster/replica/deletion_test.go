package replica

import (
	"context"
	"fmt"
	"io"
	"testing"
	"testing/synctest"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/vfs"
)

// churn is a leader whose topics come and go while it is the source of a copy.
type churn struct {
	*cluster
	leader *oncelog.Store
	topics int // that were created so far
}

func (c *cluster) newChurn() *churn {
	s, _ := c.leadWithTopic()
	c.fill(s, t0, 20)
	h := &churn{cluster: c, leader: s}
	h.create()
	return h
}

// newest returns the name of the topic that exists. Each name is used again by every second topic.
func (h *churn) newest() string { return fmt.Sprint("scratch", h.topics%2) }

func (h *churn) create() {
	h.topics++
	check(h.leader.CreateTopic(ctx, h.newest(), oncelog.TopicConfig{Partitions: 2}))
	for i := range int32(2) {
		h.fill(h.leader, oncelog.TopicPartition{Topic: h.newest(), Index: i}, 3)
	}
}

// replace moves on to the next topic, and records that in another one.
func (h *churn) replace() {
	h.fill(h.leader, t1, 1)
	check(h.leader.DeleteTopic(ctx, h.newest()))
	h.create()
}

// before returns a peer that calls do before each request, with its number.
func before(p Peer, do func(call int)) Peer {
	calls := 0
	return func(ctx context.Context, request []byte) ([]byte, error) {
		calls++
		do(calls)
		return p(ctx, request)
	}
}

// openBackup opens a backup as a power loss leaves it.
func (c *cluster) openBackup(wrap func(Peer) Peer) *oncelog.Store {
	mem := vfs.NewMem()
	o := oncelog.Options{FS: mem, Manual: true}
	check(from(c.nodes[0], func(p Peer) error { return Backup(ctx, wrap(p), "backup", o) }))
	o.FS = mem.CrashClone(vfs.CrashOptions{})
	torn := must((&Dir{fs: o.FS, path: "backup"}).Torn())
	want(len(torn) == 0, "the backup is torn: %q", torn)
	return must(oncelog.Open("backup", o))
}

// The requests 3 and 4 are those for the partitions of the topic.
func TestBackup_TopicIsDeleted(t *testing.T) {
	for _, at := range []int{3, 4} {
		run(t, 2, func(c *cluster) {
			h := c.newChurn()
			backup := c.openBackup(func(p Peer) Peer {
				return before(p, func(call int) {
					if call == at {
						h.replace()
					}
				})
			})
			wantEqual(backup, c.nodes[1].catchUp().store())
		})
	}
}

func TestBackup_TopicsComeAndGoAllTheTime(t *testing.T) {
	run(t, 1, func(c *cluster) {
		h := c.newChurn()
		backup := c.openBackup(func(p Peer) Peer { return before(p, func(int) { h.replace() }) })
		want(len(committed(backup, t0)) == 20, "the backup has %d of 20 records", len(committed(backup, t0)))
		topics := backup.Topics()
		want(len(topics) == 1 && backup.Metrics().Refused == 0, "the backup has the topics %v", topics)
	})
}

func TestCopy_TopicsComeAndGoAllTheTime(t *testing.T) {
	run(t, 3, func(c *cluster) {
		h, n := c.newChurn(), c.nodes[1]
		check(from(c.nodes[0], func(p Peer) error {
			_, err := n.Copy(ctx, before(p, func(int) { h.replace() }))
			return err
		}))
		want(len(n.Damaged()) == 2, "the partitions that lack records are %v, want those of the last topic", n.Damaged())
		n.powerLoss(nil).catchUp()
		want(len(n.Damaged()) == 0 && n.Goal() == 0, "after the deletion %v are damaged, and the goal is %d", n.Damaged(), n.Goal())
		wantEqual(n.store(), c.nodes[2].catchUp().store())
	})
}

// A source of release 0.6.0 fails in this way after a slow step of the target, or after a deletion.
func TestBackup_ContinuesAfterSourceHasFailed(t *testing.T) {
	synctest.Test(t, backUpFailingSources)
}

func backUpFailingSources(t *testing.T) {
	failing := func(fails func(call int) bool, p Peer) Peer {
		calls := 0
		return func(ctx context.Context, request []byte) ([]byte, error) {
			calls++
			if fails(calls) {
				return nil, io.EOF
			}
			return p(ctx, request)
		}
	}
	run(t, 2, func(c *cluster) {
		c.newChurn()
		backup := c.openBackup(func(p Peer) Peer { return failing(func(call int) bool { return call%4 == 0 }, p) })
		wantEqual(backup, c.nodes[1].catchUp().store())
		restarts := func(call int) bool { return call > 2 && call < 12 }
		backup = c.openBackup(func(p Peer) Peer { return failing(restarts, p) })
		wantEqual(backup, c.nodes[1].store())

		for name, fails := range map[string]func(int) bool{
			"is gone":         func(call int) bool { return call > 2 },
			"sends no record": func(call int) bool { return call%3 == 0 },
		} {
			o := oncelog.Options{FS: vfs.NewMem(), Manual: true}
			err := from(c.nodes[0], func(p Peer) error { return Backup(ctx, failing(fails, p), "backup", o) })
			wantError(err, io.EOF)
			want(len(must(o.FS.ReadDir("."))) == 0, "a backup whose source %s has left files", name)
		}
	})
}
