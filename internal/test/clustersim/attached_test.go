package clustersim

import (
	"fmt"
	"strconv"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/log"
)

// The broker is not part of the simulation. It serves a client only while its node confirms reads, so the
// clients here check what it relies on: a node that confirms has the newest records and credentials.

// lease is how long a client stays with a node that confirms nothing.
const lease = 3 * time.Second

// consumer reads events[0] at one node for as long as that node confirms reads.
type consumer struct {
	*model
	next           int64
	stops, stopped bool
}

// attach starts a consumer at a node.
func (m *model) attach(at *process) *consumer {
	c := &consumer{model: m}
	m.w.start(nil, func() {
		for ; !c.stops; m.w.sleep(100 * time.Millisecond) {
			if at == nil || !c.fetch(at) {
				at = m.w.pickOther(m.w.processes(), at)
			}
		}
		c.stopped = true
	})
	return c
}

func (c *consumer) isAtEnd() bool { return c.next >= c.ends[events[0]] }

func (c *consumer) stop() {
	c.stops = true
	c.w.await(time.Minute, "the consumer ends", func() bool { return c.stopped })
}

// fetch reads on at a node, and reports whether the node has served the consumer. If it has, the consumer
// must have all that was acknowledged before.
func (c *consumer) fetch(p *process) bool {
	w, role, want, next := c.w, p.node.Role(), c.ends[events[0]], c.next
	if role == nil || p.run(lease, p.confirms(role)) != nil {
		return false
	}
	err := p.use(role, lease, func(s *oncelog.Store) error {
		part, err := s.Find(events[0])
		if err != nil {
			return err
		}
		ends, err := part.Offsets()
		if err != nil {
			return err
		}
		return scan(part, next, ends.HighWatermark, log.ReadOptions{}, func(_ batch.Batch, r *batch.Record, _ []index.AbortedTxn) {
			if r.Offset != next {
				w.fail("node %d gives a consumer the offset %d, want %d", p.number, r.Offset, next)
			}
			next++
		})
	})
	if err != nil || role.Context.Err() != nil {
		return false
	}
	if c.next = next; next < want && !p.rotten {
		w.fail("node %d keeps a consumer at offset %d, after %d was acknowledged", p.number, next, want)
	}
	return true
}

// credentials is the property that stands for users and ACLs. Its value rises with each change.
const credentials = "credentials"

func (m *model) changeCredentials() {
	next := m.credentials + 1
	m.w.do("change the credentials", func(s *oncelog.Store) error {
		// A late attempt must not undo a later change.
		return s.SetProperty(ctx, credentials, fmt.Sprint(max(next, credentialsOf(m.w, s))))
	})
	m.w.counts.CredentialChanges++
	m.credentials = next
}

func credentialsOf(w *world, s *oncelog.Store) int {
	text, err := s.Property(credentials)
	if err != nil || text == "" {
		return 0
	}
	version, err := strconv.Atoi(text)
	w.must(err)
	return version
}
