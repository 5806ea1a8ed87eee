package log

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/basics/invariant"
	"github.com/oncelog/oncelog/internal/partition/freeing"
	"github.com/oncelog/oncelog/internal/partition/loghost"
	"github.com/oncelog/oncelog/internal/partition/quorum"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log/internal/appendlock"
	"github.com/oncelog/oncelog/log/internal/frontier"
)

// advance owns the disk space that a log has allocated and does not use yet: the ends of its unsealed
// segments, and the prepared file of its next segment.
//
// A busy log needs that space, because an allocation can keep an append waiting for a long time. A quiet log would only
// waste it. The amount therefore follows the recent traffic, and a timer takes it back when the traffic has ended. On a
// full disk, advanceSet takes it back from all logs. Neither takes a lock of the log, so they can run while the log
// appends, and any caller may start them.
//
// A step of the active segment and the next segment each get twice what the log has appended in the last 5 to
// 10 seconds, between segment.ClaimBytes and stepMax. Without traffic, a step is the size of the segment, up to
// quietStepMax. Neither exceeds 1/freeShare of the free space, except that a segment always grows by one claim.
// Neither exceeds the size of the active segment or twice that of the previous one, whichever is more, because
// segments that are rolled by age stay small.
//
// The cost is that a partition which is new or becomes busy again starts with small steps, and its first appends may
// wait for a few allocations. The alternatives are worse:
//
//   - Allocating nothing in advance, as Kafka does, makes appends wait for the file system. It also detects a full disk
//     only when the write buffer is written back, after the append was acknowledged.
//   - Sizing by the segment alone leaves the space with every large partition that has become quiet.
//   - Allocating further ahead costs disk space, and does not shorten the longest append.
//   - A budget for the whole store would need a setting, and would slow busy partitions down on a disk that has plenty
//     of space.
//
// An operation that finds no space makes all logs of the store give theirs back, and frees the removed segments, so an
// append is refused only if the disk is really full. The other logs may be appending meanwhile, so appends claim their
// space in small steps, at the cost of one uncontended lock for each. A cluster refuses records long before a disk is
// full, so a node gives the space back as soon as it measures too little.
//
// Separate stores, and logs that do not share their Workers, give space back only for their own operations. On btrfs, a
// segment can keep up to 1 MiB beyond its end, which du does not show.
type advance struct {
	// Set by init.
	log *Log
	set *advanceSet

	// Guarded by set.mu.
	entry      *list.Element // nil while the log is not in the set
	allocating int           // operations that may add space at any moment

	// fileMu is held while the prepared file is created, and while space is given back. Only growth.mu
	// and leaves are taken under it.
	fileMu sync.Mutex

	mu sync.Mutex // leaf; guards all below
	// traffic is measured when it is needed, so that appends pay nothing for it.
	traffic      traffic
	previousSize int64 // of the segment that was rolled last
	next         nextFile
	timer        *time.Timer // calls shrinkIfQuiet
	isWatched    bool        // the timer is set
	ended        bool        // the files may belong to another log
}

// nextFile is the state of the file segment.PreparedName.
type nextFile struct {
	bytes   int64 // 0: there is no file
	isReady bool  // a roll may take it; otherwise it can only be replaced or removed
	isTaken bool  // a roll is renaming it
}

// Sizes of what a log allocates in advance.
const (
	// quietStepMax is the largest step by which the segment of a log without recent traffic grows.
	quietStepMax = 1 << 20
	// stepMax is the step of a busy log, and the size of its next segment.
	stepMax = 16 << 20
	// quietBytesMax is what a log may keep without any traffic.
	quietBytesMax = quietStepMax + quietStepMax/2
	// aheadBytesMax is the most room at which a segment is extended in the background.
	aheadBytesMax = stepMax / 4
	// largeBytes is the size from which even the first segment of a log is extended in the background.
	largeBytes = stepMax - aheadBytesMax
	// freeShare limits one step to this fraction of the free space, so that many busy logs do not use it up.
	freeShare = 16
)

func (a *advance) init(l *Log) {
	a.log = l
	if w := l.o.Workers; w != nil {
		a.set = &w.advances
	} else {
		a.set = new(advanceSet)
	}
}

// end waits for running changes of the files, and prevents later ones.
func (a *advance) end() {
	a.fileMu.Lock()
	a.mu.Lock()
	a.ended = true
	if a.timer != nil {
		a.timer.Stop()
	}
	a.mu.Unlock()
	a.fileMu.Unlock()
	a.set.removeIfIdle(a)
}

// now returns the time for the traffic. A simulation has its own, and must not depend on the real one.
func (a *advance) now() time.Time {
	if a.log.o.Workers.isManual() {
		return a.log.o.Now()
	}
	return time.Now()
}

// expected returns how many bytes the log is likely to append soon.
func (a *advance) expected() int64 {
	now := a.now()
	a.mu.Lock()
	defer a.mu.Unlock()
	return min(2*a.traffic.recent(now, a.log.appendedBytes()), stepMax)
}

// wanted returns how many bytes the traffic justifies for a segment. The log's segments have shown how large they
// become, which matters if they are rolled by age.
func (a *advance) wanted(s *segment.Segment) int64 {
	expected := a.expected()
	a.mu.Lock()
	defer a.mu.Unlock()
	return min(expected, max(s.Size(), 2*a.previousSize))
}

// step returns by how many bytes a segment should grow.
func (a *advance) step(s *segment.Segment) int64 {
	return max(a.wanted(s), min(s.Size(), quietStepMax))
}

// affordable returns how many of n bytes may be allocated now. Call it between set.begin and set.done.
func (a *advance) affordable(n int64) int64 {
	l := a.log
	if a.set.withheld.Load() > 0 || l.shortage() != nil {
		return 0
	}
	free, _ := vfs.Space(l.env.FS, l.env.Dir)
	if free < 0 {
		return n
	}
	return min(n, free/freeShare)
}

// extend allocates room for need bytes in a segment, and a step in advance.
func (a *advance) extend(s *segment.Segment, need int64) error {
	if a.log.isReserveExposed() {
		if !s.Claim(need) && !a.log.o.Workers.mayTake(need-s.Room()) {
			return errShort
		}
		return s.ExtendExactly(need)
	}
	step := a.step(s)
	if step <= segment.ClaimBytes {
		return s.Extend(need)
	}
	a.set.begin(a)
	defer a.set.done(a)
	return s.ExtendBy(need, max(a.affordable(step), segment.ClaimBytes))
}

// extendAhead extends the active segment before appends need that. If the segment has all its space, extendAhead
// reports whether prepare has work to do.
func (a *advance) extendAhead(v *view) (mustPrepare bool, err error) {
	s := v.segments[len(v.segments)-1]
	if !a.isRunningOut(v) {
		return false, nil
	}
	if s.IsAtLimit() {
		return a.lacksNext(a.nextSize(s)), nil
	}
	a.set.begin(a)
	defer a.set.done(a)
	return false, s.ExtendAhead(a.affordable(a.step(s)))
}

// isRunningOut reports whether the active segment will soon need more room than it has. Small logs leave that to
// their appends, because their steps are short.
func (a *advance) isRunningOut(v *view) bool {
	s := v.segments[len(v.segments)-1]
	isSmall := len(v.segments) == 1 && s.Size() < largeBytes
	if isSmall || s.Room() >= aheadBytesMax {
		return false
	}
	step := a.step(s)
	return step >= quietStepMax && s.Room() < min(step/2, aheadBytesMax)
}

// nextSize returns the size for the segment that follows the active one.
func (a *advance) nextSize(active *segment.Segment) int64 {
	return min(max(a.wanted(active), segment.ClaimBytes), a.log.config.Load().SegmentBytes)
}

// lacksNext reports whether no prepared file is close to a size.
func (a *advance) lacksNext(size int64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.lacksNextLocked(size)
}

func (a *advance) lacksNextLocked(size int64) bool {
	invariant.Held(&a.mu)
	isUseful := a.next.isReady && a.next.bytes >= size/2
	return !isUseful && !a.next.isTaken && !a.ended
}

// hasNext reports whether there may be a prepared file.
func (a *advance) hasNext() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.next.bytes > 0
}

// prepare creates the file of the next segment, but not for a log that is far from filling its first segment.
// A full disk is no error here, because the roll will report it.
func (a *advance) prepare() error {
	v := a.log.view.Load()
	active := v.segments[len(v.segments)-1]
	if len(v.segments) == 1 && !(active.IsAtLimit() && a.isRunningOut(v)) {
		return nil
	}
	size := a.nextSize(active)
	if !a.lacksNext(size) {
		return nil
	}
	a.set.begin(a)
	defer a.set.done(a)
	a.fileMu.Lock()
	defer a.fileMu.Unlock()
	size = a.affordable(size)
	if size == 0 || !a.reserveNext(size) {
		return nil
	}
	err := segment.Prepare(a.log.env, size)
	if err == nil {
		a.setNext(nextFile{bytes: size, isReady: true})
	}
	if errors.Is(err, ErrNoSpace) {
		err = a.removeNext()
	}
	if errors.Is(err, ErrNoSpace) {
		return nil
	}
	return err
}

// reserveNext keeps rolls away from the prepared file if that must be replaced by one of a size, and reports
// whether it must.
func (a *advance) reserveNext(size int64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.lacksNextLocked(size) {
		return false
	}
	a.next = nextFile{bytes: size}
	return true
}

func (a *advance) setNext(f nextFile) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.next = f
}

// beginRoll reports whether the roll of a segment can use the prepared file. It does no I/O. Call endRoll afterwards.
func (a *advance) beginRoll(last *segment.Segment) (prepared bool) {
	a.mu.Lock()
	a.previousSize = last.Size()
	prepared = a.next.isReady
	if prepared {
		a.next.isReady = false
		a.next.isTaken = true
	}
	a.mu.Unlock()
	if prepared {
		a.set.begin(a)
	}
	return prepared
}

// endRoll is called once readers can see the new segment, or with the error of the roll. After an error, the
// prepared file may still have its name.
func (a *advance) endRoll(prepared bool, err error) {
	if !prepared {
		return
	}
	a.mu.Lock()
	a.next.isTaken = false
	if err == nil {
		a.next.bytes = 0
	}
	a.mu.Unlock()
	a.set.done(a)
}

// removeNext removes the prepared file, unless a roll is taking it. The caller must hold fileMu.
func (a *advance) removeNext() error {
	invariant.Held(&a.fileMu)
	a.mu.Lock()
	isRemovable := a.next.bytes > 0 && !a.next.isTaken
	a.next.isReady = false
	a.mu.Unlock()
	if !isRemovable {
		return nil
	}
	err := segment.RemovePrepared(a.log.env)
	if err == nil {
		a.setNext(nextFile{})
	}
	return vfs.NoSpace(err)
}

// unsealed returns the newest segments, among which are all that may have unused space.
func (a *advance) unsealed() []*segment.Segment {
	segments := a.log.view.Load().segments
	const uncounted = 2 // the active segment, and one that a roll has not counted yet
	n := int(a.log.unsealed.Load()) + uncounted
	return segments[max(len(segments)-n, 0):]
}

// held returns how many bytes giveBack would free.
func (a *advance) held() int64 {
	a.mu.Lock()
	bytes, ended := a.next.bytes, a.ended
	a.mu.Unlock()
	if ended {
		return 0
	}
	for _, s := range a.unsealed() {
		bytes += s.Unclaimed()
	}
	return bytes
}

// giveBack frees all space of the log that no append has claimed, and reports whether there was any. It disables
// appends after an I/O error. After a shortage, the log keeps the space until the next call.
func (a *advance) giveBack() (freed bool) {
	a.fileMu.Lock()
	defer a.fileMu.Unlock()
	now := a.now()
	a.mu.Lock()
	a.traffic.restart(now, a.log.appendedBytes()) // The steps begin small again.
	hadNext, ended := a.next.bytes > 0 && !a.next.isTaken, a.ended
	a.mu.Unlock()
	if ended {
		return false
	}
	check := func(had bool, err error) {
		freed = freed || (had && err == nil)
		if err != nil && !vfs.IsShortage(err) {
			a.log.failInFlusher("give back unused space of", err)
		}
	}
	check(hadNext, a.removeNext())
	for _, s := range a.unsealed() {
		check(s.Shrink())
	}
	return freed
}

// watch sets the timer if the log has more space than a quiet one may keep. Manual workers call shrinkIfQuiet
// themselves.
func (a *advance) watch() {
	if a.log.o.Workers.isManual() || a.held() <= quietBytesMax {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.isWatched || a.ended {
		return
	}
	a.isWatched = true
	if a.timer == nil {
		a.timer = time.AfterFunc(trafficPeriod, a.onTimer)
	} else {
		a.timer.Reset(trafficPeriod)
	}
}

func (a *advance) onTimer() {
	a.shrinkIfQuiet()
	a.mu.Lock()
	a.isWatched = false
	a.mu.Unlock()
	a.watch()
}

// shrinkIfQuiet gives the space back if it is far more than the recent traffic justifies. That is one step for the
// active segment and one for the next, and twice as much is tolerated, because traffic varies.
func (a *advance) shrinkIfQuiet() {
	held := a.held()
	if held > quietBytesMax && held > 4*a.expected() {
		a.giveBack()
		a.set.removeIfIdle(a)
	}
}

// trafficPeriod is the time over which the traffic of a log is measured.
const trafficPeriod = 5 * time.Second

// traffic measures how many bytes a log has appended lately.
type traffic struct {
	began    time.Time // of the current period; zero before the first one
	base     int64     // the bytes that were appended before it
	previous int64     // the bytes of the period before
}

// recent returns the bytes of the current period and the one before, given all that were ever appended.
func (t *traffic) recent(now time.Time, appended int64) int64 {
	switch elapsed := now.Sub(t.began); {
	case t.began.IsZero() || elapsed < 0:
		t.began = now
	case elapsed >= trafficPeriod:
		average := float64(appended-t.base) * trafficPeriod.Seconds() / elapsed.Seconds()
		*t = traffic{began: now, base: appended, previous: int64(average)}
	}
	return t.previous + appended - t.base
}

// restart forgets the traffic so far.
func (t *traffic) restart(now time.Time, appended int64) { *t = traffic{began: now, base: appended} }

// advanceSet has the logs that may hold space in advance, so that it can be taken back when any of them finds the
// disk full. It takes the space of removed segments too. All logs with the same Workers share one.
type advanceSet struct {
	// Both are nil for a log without Workers.
	room  *loghost.Room
	freer *freeing.Freer

	// withheld counts the appends that are repeated after giveBack. No log allocates in advance meanwhile.
	withheld atomic.Int32
	given    atomic.Int64 // how often giveBack has freed space

	// givingMu is held during giveBack. Only advance.fileMu, growth.mu, the keeper's lock, the freer's turn and
	// leaves are taken under it.
	givingMu sync.Mutex

	mu   sync.Mutex // only leaves are taken under it
	logs list.List  // of *advance, in a reproducible order
}

// begin adds a log that is about to get space, and keeps it in the set until done.
func (s *advanceSet) begin(a *advance) {
	s.mu.Lock()
	defer s.mu.Unlock()
	a.allocating++
	if a.entry == nil {
		a.entry = s.logs.PushBack(a)
	}
}

// done ends what begin has begun.
func (s *advanceSet) done(a *advance) {
	s.mu.Lock()
	a.allocating--
	s.mu.Unlock()
	s.removeIfIdle(a)
	a.watch()
}

// removeIfIdle removes a log that has no space to give back.
func (s *advanceSet) removeIfIdle(a *advance) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if a.entry != nil && a.allocating == 0 && a.held() == 0 {
		s.logs.Remove(a.entry)
		a.entry = nil
	}
}

func (s *advanceSet) all() (logs []*advance) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for e := s.logs.Front(); e != nil; e = e.Next() {
		logs = append(logs, e.Value.(*advance))
	}
	return logs
}

// held returns how many bytes giveBack would free.
func (s *advanceSet) held() (bytes int64) {
	for _, a := range s.all() {
		bytes += a.held()
	}
	if s.freer != nil {
		bytes += s.freer.Backlog()
	}
	return bytes
}

// giveBack frees the space of all logs, and ends a shortage if that is enough. It reports whether it, or a call
// that ran at the same time, has freed any.
func (s *advanceSet) giveBack() bool {
	before := s.given.Load()
	s.givingMu.Lock()
	defer s.givingMu.Unlock()
	freed := s.freer != nil && s.freer.FreeAll()
	for _, a := range s.all() {
		freed = a.giveBack() || freed
		s.removeIfIdle(a)
	}
	if freed {
		s.given.Add(1)
	}
	if freed && s.room != nil {
		s.room.NotifySpace()
	}
	return s.given.Load() != before
}

// relief returns the function that one operation calls whenever it has found the disk full. The function gives
// space back, and reports whether to repeat the operation. The first call also counts the space that was freed
// earlier, because another goroutine may have done so right after the operation failed.
func (s *advanceSet) relief() func() bool {
	calls := 0
	return func() bool {
		calls++
		return calls <= reliefsMax && (s.giveBack() || (calls == 1 && s.given.Load() > 0))
	}
}

// reliefsMax limits how often one operation is repeated while other logs keep allocating.
const reliefsMax = 16

// shrinkQuiet does the work of the logs' timers for manual workers.
func (s *advanceSet) shrinkQuiet() {
	for _, a := range s.all() {
		a.shrinkIfQuiet()
	}
}

// GiveBack frees the space that the logs of w have allocated in advance, and that of their removed segments. It
// reports whether there was any.
func (in workersInside) GiveBack() bool { return in.Of.advances.giveBack() }

// Relief returns a function like GiveBack for one operation, which is repeated while the function returns true.
func (in workersInside) Relief() func() bool { return in.Of.advances.relief() }

// relieve gives space back for an append that has found the disk full, and reports whether to repeat the append.
// If ctx ends first, that continues in the background.
func (l *Log) relieve(ctx context.Context, relief func() bool, try bool) bool {
	result := new(bool)                  // written by the operation, which may outlive this call
	done, _ := l.run(ctx, func() error { // Only ctx can fail it.
		before := l.advance.set.given.Load()
		*result = relief()
		if l.advance.set.given.Load() != before && !try && l.isJournalOutOfSpace() {
			_ = l.drainMemory() // The append is repeated, and returns the cause if it fails.
		}
		return nil
	})
	return done && *result
}

// Allocating blocks can wait for the file system for a long time, so it happens without the append
// lock. A large segment is extended in the background before it runs out. Otherwise the append that
// lacks room releases the lock, extends the segment and starts again.

// extend allocates room for need bytes in a segment, and disables appends after an I/O error. It returns
// segment.ErrGone if the segment was sealed, truncated or closed meanwhile.
func (l *Log) extend(s *segment.Segment, need int64) error {
	return l.checkExtended(l.advance.extend(s, need))
}

// extendLocked is extend for the active segment. It releases appendMu meanwhile, and keeps other appends out.
func (l *Log) extendLocked(need int64) (err error) {
	l.appendMu.AssertHeld()
	s := l.active
	if s.Claim(need) {
		return nil
	}
	l.unlockedIO(appendlock.Write, func() { err = l.advance.extend(s, need) })
	if l.life.is(stageClosed) {
		return ErrClosed
	}
	return l.checkExtended(err)
}

// checkExtended returns the result of an extension, and disables appends after an I/O error.
func (l *Log) checkExtended(err error) error {
	if err == nil || vfs.IsShortage(err) || errors.Is(err, segment.ErrGone) {
		return err
	}
	return l.fail("extend", err)
}

// extendFor extends the active segment for an append that starts again afterwards, and so finds out why a segment
// is gone. If ctx ends first, the extension continues in the background.
func (l *Log) extendFor(ctx context.Context, need int64) error {
	segments := l.view.Load().segments
	if _, err := l.run(ctx, func() error { return l.extend(segments[len(segments)-1], need) }); !errors.Is(err, segment.ErrGone) {
		return err
	}
	return ctx.Err()
}

// extendAhead extends a large active segment before appends need that, or has the next segment
// prepared. It leaves a full disk and a full backlog to the append that runs out of room.
func (l *Log) extendAhead() {
	if l.writable() != nil || l.shortage() != nil || l.isBacklogFull() {
		return
	}
	mustPrepare, err := l.advance.extendAhead(l.view.Load())
	if mustPrepare {
		l.jobs.seal.Schedule()
	}
	if err := l.checkExtended(err); errors.Is(err, ErrLatched) {
		_ = l.reportError(err) // reports the failure; appends get it from the log
	}
}

// mayTake reports whether batches may take n more bytes of the disk while the reserve is exposed.
func (w *Workers) mayTake(n int64) bool { return w == nil || w.room.MayTake(n) }

// Room returns the Room that all logs of these workers share.
func (in workersInside) Room() *loghost.Room { return &in.Of.room }

// Need returns what the disk has refused the logs of w.
func (in workersInside) Need() *vfs.Need { return in.Of.need() }

// need returns what the disk has refused, or nil if w is nil.
func (w *Workers) need() *vfs.Need {
	if w == nil {
		return nil
	}
	return &w.room.Need
}

// noteNeed records that so many bytes got ErrNoSpace, unless the reason is not the log's own disk.
func (l *Log) noteNeed(err error, size int) {
	if !errors.Is(err, quorum.ErrClusterFull) {
		l.o.Workers.need().Refused(int64(size))
	}
}

// errShort is the error of appends during a shortage.
var errShort = fmt.Errorf("%w: what is left is kept for what frees more", ErrNoSpace)

// shortage returns why new data is refused at the moment, or nil.
func (l *Log) shortage() error {
	if l.isJournalOutOfSpace() {
		return errJournalFull
	}
	if w := l.o.Workers; w != nil && w.room.IsShort() {
		return errShort
	}
	if l.alone.spare.Load().IsReleased() {
		return errShort
	}
	return nil
}

// The next methods of Workers accept nil, as in a log without workers.

// withReserve runs an operation that frees space or ends a transaction. After ErrNoSpace it runs
// it again with the space that the store reserves for that.
func (w *Workers) withReserve(do func() error) error {
	for tries := 1; ; tries++ {
		given := w.reserveReleases()
		if err := do(); !vfs.IsFull(err) || tries == reserveTries || !w.releaseReserve(given, false) {
			return err
		}
	}
}

// reserveTries is how often such an operation is tried. The keeper releases its space in two
// steps, and may have reserved it again in between.
const reserveTries = 4

// reserveReleases returns how often the store has released reserved space.
func (w *Workers) reserveReleases() int64 {
	if w != nil {
		return w.room.Releases()
	}
	return 0
}

// releaseReserve releases reserved space, unless another goroutine did so since given was read. It
// reports whether more space is available than then. With keepHalf, the second half stays reserved.
func (w *Workers) releaseReserve(given int64, keepHalf bool) bool {
	if w == nil {
		return false
	}
	if !w.room.HasKeeper() { // Otherwise the keeper begins with this space.
		return w.advances.giveBack()
	}
	return w.reserveReleases() != given || w.room.Release(keepHalf) || w.reserveReleases() != given
}

// reservedSpace helps a reserved append on a full disk.
type reservedSpace struct {
	log   *Log
	tries int
	given int64 // at the last try
}

// free frees space for another try, and reports whether that may succeed. The first time it
// only writes the journal and the write buffer to the segments, where space is allocated
// already. With d.try it does not wait for that.
//
// Another program can take whatever is released, and deleting a topic needs half of the reserve. So that half goes
// neither to a batch that ends no transaction, nor to a new journal, which is larger than the whole reserve.
func (r *reservedSpace) free(ctx context.Context, d *demand) bool {
	l := r.log
	keepHalf := d.reserve == ReserveQuarter || l.writer.Load() == nil
	if r.tries == reserveTries || (r.tries > 0 && !l.o.Workers.releaseReserve(r.given, keepHalf)) {
		return false
	}
	r.tries, r.given = r.tries+1, l.o.Workers.reserveReleases()
	if !d.try && l.journal() != nil {
		_ = l.finish(ctx, l.drainMemory) // the append is tried again, and returns the cause if it fails
	}
	return ctx.Err() == nil
}

// drainMemory empties the journal if it is full, and writes the write buffer to the segments.
func (l *Log) drainMemory() error {
	err := l.o.host.Backing.Unblock()
	l.o.Workers.releaseMemory()
	return err
}

// freeJournalFor empties a full journal for which a reserved append waits, using the space that the
// store reserves. It reports whether the journal has room again.
func (l *Log) freeJournalFor(ctx context.Context, p frontier.Target) bool {
	return p.Offset <= l.reservedEnd.Load() &&
		l.finish(ctx, func() error { return l.o.Workers.withReserve(l.o.host.Backing.Unblock) }) == nil
}

// notifySpace notifies the store that there may be more space.
func (w *Workers) notifySpace() {
	if w != nil {
		w.room.NotifySpace()
	}
}

// runOut notifies the store that there is no space for data that was accepted, and returns err.
func (w *Workers) runOut(err error) error {
	if w != nil {
		w.room.RunOut()
	}
	return err
}
