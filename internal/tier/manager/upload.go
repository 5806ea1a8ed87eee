package manager

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/internal/tier/object"
	"github.com/oncelog/oncelog/log"
)

// uploadsMax is how many segments are uploaded at the same time.
const uploadsMax = 4

// turnSegments is how many segments of each partition are uploaded before the partitions are looked at again.
const turnSegments = 64

// job is the upload of the offsets [from, next).
type job struct {
	log        *log.Log
	from, next int64
	again      bool          // the offsets are below the end of the table
	replaces   tier.Name     // the segment that it replaces then; zero: it fills a gap
	before     *job          // the job for the offsets before, which must be recorded first; may be nil
	done       chan struct{} // closed at its end
	recorded   bool          // set before done is closed
}

// uploader uploads the sealed segments that the bucket does not have yet.
type uploader struct {
	m        *Manager
	setbacks setbacks
}

func (u *uploader) run(ctx context.Context, all bool) error {
	m := u.m
	for {
		before := m.uploads.Load()
		more, err := m.upload(ctx, m.newPass(u.setbacks, all))
		if m.uploads.Load() == before {
			return err
		}
		// The claim shows that these segments belong to this bucket; see admit. Its own task reports the errors.
		_, _ = m.owner.renewed(ctx)
		if _, some := errors.AsType[*partitionErrors](err); !more || err != nil && !some {
			return err
		}
	}
}

// upload gives each partition a turn, and reports whether one may have more.
func (m *Manager) upload(ctx context.Context, pass *pass) (more bool, err error) {
	var queues [][]*job
	for _, p := range pass.partitions() {
		jobs, err := m.plan(ctx, p)
		if len(jobs) > 0 {
			queues = append(queues, jobs)
		} else if end := pass.add(p.key, p.log.Partition(), errors.Join(ctx.Err(), err)); end != nil {
			return false, end
		}
	}
	// The partitions take turns, so that a long backlog delays no other one.
	var jobs []*job
	for turn := range turnSegments {
		for _, queue := range queues {
			if turn < len(queue) {
				jobs = append(jobs, queue[turn])
			}
		}
	}
	if err := m.runJobs(ctx, pass, jobs); err != nil {
		return false, err
	}
	return slices.ContainsFunc(queues, func(q []*job) bool { return len(q) == turnSegments && q[turnSegments-1].recorded }), pass.errs.result()
}

// plan returns the next uploads of a partition.
func (m *Manager) plan(ctx context.Context, p partition) (jobs []*job, err error) {
	if !p.uploads() {
		return nil, nil
	}
	if err := m.state.reconcile(p.log); err != nil {
		return nil, err
	}
	if _, err := m.expired(ctx, p); err != nil { // it seals an active segment that is too old
		return nil, err
	}
	x, err := m.o.Table.Extent(p.key)
	if err != nil {
		return nil, err
	}
	// A new leader continues where the table ends, which may be inside one of its segments.
	from, stable := max(x.End, owner.Inside(p.log).LocalStart()), p.log.Frontiers().LastStable
	var last *job
	for s := range p.log.Segments() {
		if s.Base > stable || len(jobs) == turnSegments {
			break
		}
		if s.Base > from {
			last = &job{log: p.log, from: from, next: s.Base, before: last, done: make(chan struct{})}
			jobs, from = append(jobs, last), s.Base
		}
	}
	return jobs, nil
}

// runJobs runs jobs in their order, several at a time. It begins no more after an error that ends the
// pass, and returns that.
func (m *Manager) runJobs(ctx context.Context, pass *pass, jobs []*job) error {
	if len(jobs) == 0 {
		return nil
	}
	s, err := m.owner.session(ctx)
	if err != nil {
		return err
	}
	var mu sync.Mutex // guards jobs, pass and err
	next := func(last *job, result error) *job {
		mu.Lock()
		defer mu.Unlock()
		if last != nil && err == nil && (result != nil || last.recorded) {
			err = pass.add(tier.KeyOf(last.log), last.log.Partition(), result)
		}
		if len(jobs) == 0 || err != nil {
			return nil
		}
		j := jobs[0]
		jobs = jobs[1:]
		return j
	}
	work := func() {
		for j := next(nil, nil); j != nil; {
			result := m.runJob(ctx, s, j)
			close(j.done)
			j = next(j, result)
		}
	}
	var group sync.WaitGroup
	for i := 1; i < uploadsMax && !m.o.Manual; i++ {
		group.Go(work)
	}
	work()
	group.Wait()
	return err
}

// followsFailure reports whether the job before has ended without a record.
func (j *job) followsFailure() bool {
	if j.before == nil {
		return false
	}
	select {
	case <-j.before.done:
		return !j.before.recorded
	default:
		return false
	}
}

// runJob uploads a segment, and records it after the one before.
func (m *Manager) runJob(ctx context.Context, s tier.Session, j *job) error {
	if j.followsFailure() {
		return nil
	}
	local := owner.Inside(j.log).Tier()
	last, err := local.Batch(j.next - 1)
	if err != nil {
		return err
	}
	u, err := local.Pin(ctx, j.from, j.next)
	if err != nil {
		return err
	}
	defer u.Batches.Release()
	source := object.Source{Base: u.Base, Next: u.Next, Batches: u.Batches, Size: u.Batches.Bytes(), Aborted: u.Aborted}
	if err := skipFiller(&source, j.from); err != nil {
		return err
	}
	e := tier.Entry{History: s.History, Key: tier.KeyOf(j.log), Base: source.Base, Next: source.Next, Random: tier.NewID()}
	source.Name = e.Name.String()
	m.state.pending.Store(e.Name, nil)
	defer m.state.pending.Delete(e.Name)
	source.Stored = func() error { return ofStore(s.Fence(ctx)) } // see proof.go
	info, err := object.Write(ctx, s.Bucket, source)
	if errors.Is(err, ErrOwner) || errors.Is(err, errClaimLost) {
		_ = object.Delete(ctx, s.Bucket, source.Name) // an empty mount point is usually on a small disk
	}
	if err != nil {
		return m.uploadError(j, err)
	}
	e.Details = tier.Details{Size: info.Size, MaxTimestamp: info.MaxTimestamp, IndexSize: info.IndexSize, IndexCRC: info.IndexCRC, LastCRC: last.CRC, Uploaded: m.now()}
	if j.before != nil {
		<-j.before.done // it has begun, and ends with ctx
	}
	if j.recorded, err = m.record(ctx, j, &e); err != nil {
		return err
	}
	if !j.recorded {
		_ = object.Delete(ctx, s.Bucket, info.Name) // otherwise the search for orphans finds it
		return nil
	}
	m.uploads.Add(1)
	m.uploadedBytes.Add(e.Size)
	m.o.Store.Report(storage.Event{Kind: storage.EventTierUploaded, Partition: j.log.Partition(), From: e.Base, To: e.Next, Bytes: e.Size})
	return nil
}

// uploadError returns the error for a failed upload, which is that of the bucket unless the log is the cause.
func (m *Manager) uploadError(j *job, err error) error {
	switch {
	case owner.Inside(j.log).Ended() || j.next <= j.log.Frontiers().LogStart:
		return nil
	case errors.Is(err, object.ErrSource):
		err = fmt.Errorf("%w: %w", log.ErrCorrupt, err)
		if t, _ := m.o.Store.Topic(j.log.Partition().Topic); t.Foreign {
			return fmt.Errorf("%w; if Kafka once compacted this topic, it cannot use tiered storage", err)
		}
		m.readFailed(j.log.Partition(), err)
		return err
	}
	return ofRequest(err)
}

// record records an uploaded segment if it still fits into the table, and reports whether it has.
func (m *Manager) record(ctx context.Context, j *job, e *tier.Entry) (recorded bool, err error) {
	err = m.state.update(ctx, func(int64) ([]tier.Record, error) {
		fits, err := m.fits(j, e)
		if err != nil {
			return nil, err
		}
		current, err := m.o.Table.Owner()
		// After a fork, the claim would not hold a segment of the old history.
		if recorded = fits && err == nil && current.History == e.History && !owner.Inside(j.log).Ended(); !recorded {
			return nil, err
		}
		return []tier.Record{e.Record()}, nil
	})
	return recorded && err == nil, err
}

// fits reports whether a segment continues the table, or takes exactly the place for which it was uploaded again.
func (m *Manager) fits(j *job, e *tier.Entry) (bool, error) {
	if j.again {
		there, found, err := m.o.Table.Entry(e.Key, e.Base)
		return found && (there.Name == j.replaces || j.replaces == tier.Name{} && there.Base >= e.Next), err
	}
	x, err := m.o.Table.Extent(e.Key)
	return e.Base >= x.End && e.Base <= max(x.End, owner.Inside(j.log).LocalStart()), err
}
