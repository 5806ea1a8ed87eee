package kill

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
)

// life is the history of a directory, from its creation to its final verification.
type life struct {
	home     string // directory of all files of this life
	data     string // the log directory
	workload *workload
	known    *known
	random   *rand.Rand
	bug      string        // seeded bug of the children
	opened   time.Duration // how long the last opening took
	counts   counts
	power    power
}

// counts has the events of a life that are not in its tally.
type counts struct {
	killCounts
	behind int // openings that left syncs for later
	// Minimum numbers of events in children, by their output:
	rolls, checkpoints, waits int
	turns                     int // number of times that the journal was written from start to end
}

func newLife(parent string, seed uint64) (*life, error) {
	s := newWorkload(seed)
	home, err := os.MkdirTemp(parent, fmt.Sprintf("kill-%d-", seed))
	if err != nil {
		return nil, err
	}
	l := &life{home: home, data: filepath.Join(home, "data"), workload: s, known: newKnown(s), random: rand.New(rand.NewPCG(seed, 2))}
	return l, os.Mkdir(l.data, 0o755)
}

// live kills that many children, one after the other.
func (l *life) live(ctx context.Context, rounds int) error {
	for n, m := range l.power.drawMoments(l.random)[:rounds] {
		if err := l.round(ctx, n, m); err != nil {
			return fmt.Errorf("kill %d: %w", n, err)
		}
		if l.random.IntN(5) == 0 && m != afterHang {
			if err := l.stop(ctx); err != nil {
				return fmt.Errorf("after kill %d: %w", n, err)
			}
		}
	}
	if err := l.stop(ctx); err != nil {
		return err
	}
	return l.verify(ctx)
}

// round starts a child, kills it, and checks the directory.
func (l *life) round(ctx context.Context, n int, m moment) error {
	o := orders{Seed: l.workload.seed, Round: n, Dir: l.data, Records: filepath.Join(l.home, fmt.Sprint("records-", n)), Moment: m, Options: l.power.options(m, l.random), Bug: l.bug}
	for who, is := range l.known.streams {
		o.Streams = append(o.Streams, lastStored{who.writer, who.at, is.n, is.base})
	}
	at := m.draw(l.random, l.opened)
	o.CloseAfter = at.closeAfter
	v, err := start(ctx, appends, o)
	if err != nil {
		return err
	}
	if err := v.await(at.until); err != nil {
		return fmt.Errorf("moment %d, %+v: %w", m, o.Options, err)
	}
	time.Sleep(at.after)
	if err := l.power.end(v); err != nil {
		return err
	}
	l.counts.killed(m, o.Options)
	if v.opened > 0 {
		l.opened = v.opened
	}
	if err := l.heard(v.said); err != nil {
		return fmt.Errorf("%s: %w", o.Records, err)
	}
	if err := l.look(ctx, o); err != nil {
		return fmt.Errorf("%s, %+v, killed %v after %q: %w", o.Records, o.Options, at.after, at.until, err)
	}
	return errors.Join(l.power.checkCuts(l.data), os.Remove(o.Records))
}

// heard compares the content that the child found after recovery with the last snapshot.
func (l *life) heard(said []string) error {
	var rolls, checkpoints, waits, turns int
	for _, line := range said {
		if line == saysBehind {
			l.counts.behind++
		}
		if line == saysAppending {
			l.known.created = true
		}
		if strings.HasPrefix(line, saysCounts) {
			if _, err := fmt.Sscanf(line, saysCounts+" %d %d %d %d", &rolls, &checkpoints, &waits, &turns); err != nil {
				return fmt.Errorf("output of the child %q: %w", line, err)
			}
		}
		if !strings.HasPrefix(line, saysHolds) {
			continue
		}
		var at int
		var start, end int64
		var digest uint64
		if _, err := fmt.Sscanf(line, saysHolds+" %d %d %d %d", &at, &start, &end, &digest); err != nil {
			return fmt.Errorf("output of the child %q: %w", line, err)
		}
		c := l.known.seen[at]
		if places[at].topic.kept && start > c.start { // retention has run before the child read the partition
			c.start, c.batches = start, slices.DeleteFunc(slices.Clone(c.batches), func(h held) bool { return h.next <= start })
		}
		if start != c.start || end != c.end || digest != c.digest() {
			return fmt.Errorf("%v: after recovery it has offsets %d to %d, digest %x; before it had %d to %d, digest %x",
				places[at].TopicPartition, start, end, digest, c.start, c.end, c.digest())
		}
	}
	l.counts.rolls += rolls
	l.counts.checkpoints += checkpoints
	l.counts.waits += waits
	l.counts.turns += turns
	return nil
}

// look reads the directory as the kill left it, without changing it, and checks it.
func (l *life) look(ctx context.Context, o orders) (err error) {
	records, err := readRecords(o.Records)
	if errors.Is(err, os.ErrNotExist) {
		err = nil // it was killed before it created the file
	}
	if err != nil {
		return err
	}
	found, err := l.read(ctx)
	if err != nil {
		return err
	}
	return l.known.check(snapshot{found, records, !o.Options.Direct})
}

// read reads the directory with a read-only store.
func (l *life) read(ctx context.Context) (found []content, err error) {
	store, err := oncelog.Open(l.data, oncelog.Options{ReadOnly: true})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, store.Close(ctx)) }()
	return readAll(l.workload, store)
}

// stop recovers the directory in this process, sends the last stored batches again, and
// closes it. None of that may change the content.
func (l *life) stop(ctx context.Context) error {
	store, err := oncelog.Open(l.data, drawOptions(l.random).store())
	if err != nil {
		return err
	}
	err = func() error {
		found, err := readAll(l.workload, store)
		if err == nil {
			err = l.known.check(snapshot{found: found})
		}
		if err == nil {
			err = sendAgain(ctx, l.workload, store, l.known.streams)
		}
		if err == nil {
			found, err = readAll(l.workload, store)
		}
		if err == nil {
			err = l.known.check(snapshot{found: found})
		}
		return err
	}()
	if err := errors.Join(err, store.Close(ctx)); err != nil {
		return fmt.Errorf("clean stop: %w", err)
	}
	l.counts.stops++
	found, err := l.read(ctx)
	if err == nil {
		err = l.known.check(snapshot{found: found})
	}
	if err != nil {
		return fmt.Errorf("after a clean stop: %w", err)
	}
	return nil
}
