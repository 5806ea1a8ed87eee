package differential

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/oncelog/oncelog/internal/test/replay"
)

// Config says what a Run compares, and how.
type Config struct {
	Kafka, Ours replay.Server
	Shares      bool // play the sequences that need Kafka 4.4, for share groups and newVersions, and not the others
	Intended    *replay.Intended
	Patience    time.Duration // how long a request may take
	Shrinks     int           // how many sequences are played to shrink one difference
	Dir         string        // for the recordings of differences
	Progress    io.Writer
}

// Run compares two brokers. It is not safe for concurrent use.
type Run struct {
	Config
	began         time.Time
	served, known map[string]versions // by oncelog, by Kafka
	names         int64               // the number of the first prefix of names
	trials        int64
	changes       int64 // of the run's own topic
	reported      time.Time

	coverage   coverage
	sequences  int
	endedBy    map[string]int // how many of them each known difference has ended
	Found      []Found
	Unreliable []string // sequences in which Kafka gave no answer, or another one the next time
}

// Found is a difference that is not intended.
type Found struct {
	Kind  string // the API and the field
	Text  string
	File  string // of its recording
	Steps int
}

// newVersions has the APIs with versions that Kafka 4.1 lacks and that no older version can stand for, each with
// the first of these. They are sent together with the requests of share groups, which need Kafka 4.4 too.
var newVersions = map[string]int{
	"OffsetCommit": offsetsByID, "OffsetFetch": offsetsByID, "TxnOffsetCommit": txnOffsetsByID,
	"ApiVersions": addresseeVersion, "ListOffsets": 11, "DeleteGroups": 3, "DescribeLogDirs": 5,
}

// NewRun waits until both brokers are ready.
func NewRun(c Config) (r *Run, err error) {
	r = &Run{Config: c, began: time.Now(), reported: time.Now(), coverage: coverage{}, endedBy: map[string]int{}, names: rand.Int64N(prefixes)}
	kafka, ours := replay.NewPlayer(c.Kafka, replay.Options{}), replay.NewPlayer(c.Ours, replay.Options{})
	defer kafka.Close()
	defer ours.Close()
	if r.known, err = versionsOf(kafka); err != nil {
		return nil, err
	}
	if r.served, err = versionsOf(ours); err != nil {
		return nil, err
	}
	for api, first := range newVersions {
		if !r.Shares {
			r.served[api] = versions{r.served[api].min, first - 1}
		}
	}
	return r, errors.Join(r.awaitReady(kafka), r.awaitReady(ours), cleanUp(kafka))
}

// prefixes is the number of words of five digits and letters.
const prefixes = 36 * 36 * 36 * 36 * 36

// prefix returns one for the names of the current trial. It is as long as that of the replay.
func (r *Run) prefix() string {
	return "v" + strconv.FormatInt(prefixes+(r.names+r.trials)%prefixes, 36)[1:] + "_"
}

// versionOfKafka returns the nearest version that Kafka has: oncelog also serves some that Kafka
// has dropped or does not have yet.
func (r *Run) versionOfKafka(key, version int16) int16 {
	known, ok := r.known[replay.APIName(key)]
	if !ok {
		return version
	}
	return min(max(version, int16(known.min)), int16(known.max))
}

// Explore plays the sequences of a seed and of the following ones, until enough returns true.
func (r *Run) Explore(ctx context.Context, seed uint64, enough func(sequences int) bool) error {
	sequenceOf := newSequence
	if r.Shares {
		sequenceOf = newShareSequence
	}
	for n := 0; !enough(n); n++ {
		if err := errors.Join(ctx.Err(), r.examine(sequenceOf(seed+uint64(n)))); err != nil {
			return err
		}
	}
	return nil
}

// Restart plays a sequence in which both brokers are restarted, "clean" or by "kill". It takes
// the first seed whose sequence gets as far as that.
func (r *Run) Restart(seed uint64, how string) error {
	const seedsMax = 50
	for n := range uint64(seedsMax) {
		s := newRestart(seed+n, how)
		before := s
		before.moves = s.moves[:s.restart]
		t, err := r.try(before, false)
		if err != nil {
			return err
		}
		if !t.ended {
			fmt.Fprintf(r.Progress, "restart (%s) in the sequence of seed %d\n", how, s.seed)
			return r.examine(s)
		}
	}
	return fmt.Errorf("the brokers differ before the restart in %d sequences", seedsMax)
}

// examine plays a sequence, and reports the differences of new kinds.
func (r *Run) examine(s sequence) error {
	t, err := r.try(s, true)
	r.sequences++
	if t.known != "" {
		r.endedBy[t.known]++
	}
	if t.err != nil {
		r.unreliable(s, t.err.Error())
	}
	for _, f := range t.findings {
		if !slices.ContainsFunc(r.Found, func(known Found) bool { return known.Kind == f.kind() }) {
			err = errors.Join(err, r.report(&shrinker{run: r, best: t, found: f, left: r.Shrinks, err: err}))
		}
	}
	if time.Since(r.reported) > 15*time.Second {
		r.progress()
	}
	return err
}

func (r *Run) unreliable(s sequence, why string) {
	r.Unreliable = append(r.Unreliable, why)
	fmt.Fprintf(r.Progress, "seed %d (%s) is not reliable: %s\n", s.seed, s.theme, why)
}

var notInFileNames = regexp.MustCompile(`[^a-zA-Z0-9]+`)

// report shrinks a difference and writes its recording. It drops one that is due to Kafka's
// timing: Kafka's answer is another one when the sequence is played again.
func (r *Run) report(s *shrinker) error {
	q := s.sequence()
	if q.restart > 0 && len(q.moves) > q.restart {
		s.left = 0 // each trial would restart Kafka
	} else if s.err == nil {
		again, err := r.try(q, false)
		if s.err = err; err == nil {
			if i := firstOther(s.best.steps[:s.found.steps], again.steps); i >= 0 {
				r.unreliable(q, fmt.Sprintf("Kafka's answer varies in step %d: %.1000s, then %.1000s",
					i+1, fmt.Sprint(s.best.steps[i]), fmt.Sprint(at(again.steps[i], "expect"))))
				return nil
			}
		}
	}
	s.dropMoves()
	s.dropElements()
	f := Found{Kind: s.found.kind(), Text: fmt.Sprintf("%s v%v %s", s.found.api, s.found.version, s.found.Difference), Steps: s.found.steps}
	f.File = filepath.Join(r.Dir, fmt.Sprintf("%.100s.json", strings.Trim(notInFileNames.ReplaceAllString(f.Kind, "-"), "-")))
	r.Found = append(r.Found, f)
	fmt.Fprintf(r.Progress, "seed %d (%s): %s\n    %d steps: %s\n", q.seed, q.theme, f.Text, f.Steps, f.File)
	return errors.Join(s.err, os.MkdirAll(r.Dir, 0o755), os.WriteFile(f.File, s.recording(), 0o644))
}

// firstOther returns the index of the first step in which two trials differ, or -1.
func firstOther(first, second []any) int {
	for i := range min(len(first), len(second)) {
		if !reflect.DeepEqual(first[i], second[i]) {
			return i
		}
	}
	return -1
}

func (r *Run) progress() {
	r.reported = time.Now()
	fmt.Fprintf(r.Progress, "%v: %d sequences, %d answers, %d versions not yet sent, %d differences\n",
		time.Since(r.began).Round(time.Second), r.sequences, r.coverage.total(), len(r.Missing()), len(r.Found))
}

// Missing returns the APIs and versions that oncelog serves, and that no sequence has sent.
func (r *Run) Missing() []string { return r.coverage.missing(r.covered()) }

// covered returns the served APIs for which the sequences of the run are responsible.
func (r *Run) covered() map[string]versions {
	covered := maps.Clone(r.served)
	maps.DeleteFunc(covered, func(api string, _ versions) bool { return strings.Contains(api, "Share") != r.Shares })
	for api, first := range newVersions {
		if r.Shares {
			covered[api] = versions{first, r.served[api].max}
		}
	}
	return covered
}

// Sequences returns how many sequences were played, apart from those of the shrinker.
func (r *Run) Sequences() int { return r.sequences }

// Summarize prints the table of coverage, the intended differences that occurred, and how many sequences they have ended.
func (r *Run) Summarize() error {
	if err := r.coverage.write(r.Progress, r.covered()); err != nil {
		return err
	}
	for _, row := range r.Intended.Rows() {
		if row.Count > 0 {
			fmt.Fprintf(r.Progress, "%6d × intended: %s\n", row.Count, row)
		}
	}
	ended := 0
	for _, known := range slices.Sorted(maps.Keys(r.endedBy)) {
		fmt.Fprintf(r.Progress, "%6d × ended a sequence: %s\n", r.endedBy[known], known)
		ended += r.endedBy[known]
	}
	fmt.Fprintf(r.Progress, "known differences have ended %d of %d sequences early\n", ended, r.sequences)
	r.progress()
	return nil
}
