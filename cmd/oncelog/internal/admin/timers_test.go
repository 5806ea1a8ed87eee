package admin

import (
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
)

func TestTimers_ShownWhenLate(t *testing.T) {
	var ahead atomic.Int64
	now := func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
	b := newBed(t, broker.Options{Store: oncelog.Options{Now: now}, Declared: []broker.DeclaredTopic{{Name: "due"}},
		Timers: []oncelog.TimerOptions{{Topic: "later", To: "due"}}})
	ctx, s := t.Context(), b.broker.Store()
	producer, err := s.NewProducer(ctx, oncelog.ProducerOptions{})
	must(t, err)
	past, future := oncelog.Message{}.At(time.Time{}, ""), oncelog.Message{}.At(now().Add(time.Minute), "")
	for _, m := range []oncelog.Message{past, past, future, future, future, {}} {
		_, err := producer.SendAndWait(ctx, "later", m)
		must(t, err)
	}
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(time.Millisecond) {
		if m := s.Metrics(); m.TimersFired == 2 && m.TimersFailed == 1 {
			break
		}
	}
	must(t, s.DeleteTopic(ctx, "due"))
	ahead.Store(int64(time.Hour + time.Minute))
	b.want("/metrics", http.StatusOK, "\noncelog_timers_pending 3\n", "\noncelog_timers_fired_total 2\n", "\noncelog_timers_failed_total 1\n",
		"\noncelog_timers_delay_seconds 3")
	b.want("/", http.StatusOK, "Timers are late by 1 h", "<dt>pending</dt><dd>3<", "<dt>fired</dt><dd>2<", `<dt>dead letters</dt><dd class="tone warning">1<`,
		"<dt>delay of the oldest due one</dt><dd>1 h")
	b.want("/health", http.StatusOK, "ok")
}
