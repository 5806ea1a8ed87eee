package recentid

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/store/catalog"
)

// warnings has what a topic needs to warn of refusals before they come.
type warnings struct {
	nearLimit, atLimit, config, retention, refusal reminder

	// covered has, for each partition, the log start that was last found to lie before the window. The load
	// uses it, and afterwards the sweeps.
	covered map[int]int64
}

// reminder repeats a warning for as long as its cause lasts.
type reminder struct {
	next atomic.Int64 // a running time
}

const reminderInterval = 10 * time.Minute

// take reports whether the caller must log the warning now.
func (r *reminder) take(now int64) bool {
	next := r.next.Load()
	return now >= next && r.next.CompareAndSwap(next, now+reminderInterval.Milliseconds())
}

// isNear reports whether four fifths of a limit are used.
func isNear(n, limit int64) bool { return n >= limit-limit/5 }

func (t *Topic) warn(text string, attributes ...any) {
	o := &t.all.o
	o.Warnings().With("topic", t.name, "window", o.Window).Warn(text, attributes...)
}

// warnOfCount warns if a number of ids is near the limit, and again if it has reached it.
func (t *Topic) warnOfCount(ids int, now int64) {
	limit := t.all.o.IDsMax
	r, text := &t.warnings.nearLimit, "a topic is near the limit at which SendOnce refuses new ids"
	if ids >= limit {
		r, text = &t.warnings.atLimit, "a topic has reached the limit at which SendOnce refuses new ids"
	}
	if isNear(int64(ids), int64(limit)) && r.take(now) {
		t.warn(text+": raise Options.OnceIDsMax, or lower Options.OnceWindow", "ids", ids, "limit", limit)
	}
}

// warnOfConfig warns if the configuration of the topic makes SendOnce fail.
func (t *Topic) warnOfConfig() {
	err := t.all.checkTopic(t.name)
	if errors.Is(err, catalog.ErrInvalidConfig) && t.warnings.config.take(t.all.lived()) {
		t.warn("SendOnce refuses all calls for a topic whose configuration has changed", "error", err)
	}
}

// warnOfRefusal warns of the error of a load, unless it is nil.
func (t *Topic) warnOfRefusal(err error) {
	if err != nil && t.warnings.refusal.take(t.all.lived()) {
		t.warn("SendOnce refuses new ids until it knows the recent ones", "error", err)
	}
}

// warnOfRetention warns if the next load would find a gap, or soon will: a partition is near its RetentionBytes with
// records of the window alone. It searches a partition only after its start has moved, and waits for no download.
func (t *Topic) warnOfRetention(ctx context.Context) {
	r, w := t.all, &t.warnings
	limit := r.retentionBytes(t.name)
	if limit == 0 || r.lived() < w.retention.next.Load() {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	cancel()
	config, _ := r.o.Catalog.TopicConfig(t.name)
	for n := range r.o.Catalog.Width(t.name) {
		tenure, err := r.nthTenure(t.name, n)
		if err != nil {
			continue // The store reports a partition that is not available.
		}
		m := tenure.Log.Metrics()
		isFull := isNear(m.Bytes, limit) || (config.Tiered && m.LogStart > 0) // Bytes leaves out the bucket.
		if start, isCovered := w.covered[n]; !isFull || (isCovered && start == m.LogStart) {
			continue
		}
		first, err := r.o.Logs.Search(ctx, tenure.Log, max(r.cutoff().Certain, 0))
		if err != nil {
			continue // The next sweep tries again.
		}
		if r.beginsInWindow(m.LogStart, first) && w.retention.take(r.lived()) {
			t.warn("RetentionBytes is too small for the window, so SendOnce may refuse new ids after the next start or change of leader: "+
				"raise it a window before that, or lower Options.OnceWindow", "partition", tenure.Log.Partition().Index, "retention_bytes", limit)
			return
		}
		if w.covered == nil {
			w.covered = map[int]int64{}
		}
		w.covered[n] = m.LogStart
	}
}
