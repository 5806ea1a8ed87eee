package erasure

import (
	"bytes"
	"context"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/replace"
	"github.com/oncelog/oncelog/log"
)

// The value of a timer is in its input and among the pending timers.
var timerTopics = []oncelog.TopicPartition{{Topic: "later"}, {Topic: "later.pending"}}

func inAnHour(value string) oncelog.Message {
	return oncelog.Message{Value: []byte(value)}.At(time.Now().Add(time.Hour), "id")
}

func writeTimer(r *run) {
	r.must(r.leader().CreateTopic(r.ctx, "later", oncelog.TopicConfig{}))
	r.acceptTimer(inAnHour(marked + large))
}

// acceptTimer runs the timers until they have handled a request.
func (r *run) acceptTimer(m oncelog.Message) {
	s := r.leader()
	p, err := s.NewProducer(r.ctx, oncelog.ProducerOptions{})
	r.must(err)
	ack, err := p.Send(r.ctx, "later", m)
	r.must(err)
	ctx, stop := context.WithTimeout(r.ctx, patience)
	ended := make(chan error, 1)
	go func() { ended <- s.RunTimers(ctx, oncelog.TimerOptions{Topic: "later", To: others.Topic}) }()
	err = ack.WaitHandled(ctx, "oncelog.timers.later")
	stop()
	r.must(<-ended)
	r.must(err)
	r.must(p.Close(r.ctx))
}

// removeTimer sends a request, and shortens the times for which both topics keep the old value.
func (r *run) removeTimer(m oncelog.Message) {
	r.acceptTimer(m)
	s := r.leader()
	r.must(s.ChangeTopic(r.ctx, "later", replace.With(oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete, RetentionAge: 2 * time.Second, SegmentAge: 2 * time.Second})))
	r.must(s.ChangeTopic(r.ctx, "later.pending", func(c *oncelog.TopicConfig) error {
		c.CompactionLagMax /= 1200
		return nil
	}))
}

func showsTimer(r *run, s *oncelog.Store) bool {
	for _, tp := range timerTopics {
		p, err := s.Find(tp)
		r.must(err)
		offsets, err := p.Offsets()
		r.must(err)
		fetched, err := p.Read(offsets.LogStart, log.ReadOptions{BytesMax: 8 << 20})
		r.must(err)
		isShown := bytes.Contains(fetched.Bytes(), []byte(marked))
		fetched.Close()
		if isShown {
			return true
		}
	}
	return false
}
