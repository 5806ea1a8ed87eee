package measure

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/client"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/measure/loadgen"
	"github.com/oncelog/oncelog/internal/measure/timeline"
	"github.com/oncelog/oncelog/internal/measure/workload"
)

// target is a running broker, with what the benchmark has created on it.
type target struct {
	*serverRun
	admin  *kgo.Client
	prefix string // of all topics and transactional ids of this run

	topics     int             // created so far
	topic      string          // of the current round
	layout     loadgen.Layout  // of that topic
	starts     []int64         // the ends of its partitions before the round
	meter      *timeline.Meter // of the measured rounds of the current load
	leftBehind error           // says what could not be removed
}

// serverRound is the outcome of a round.
type serverRound struct {
	*loadgen.Tally
	elapsed time.Duration
	// plainBytes is the size of the batches before compression, if Tally has their compressed size.
	plainBytes int64
}

func newTarget(ctx context.Context, s *serverRun) (*target, error) {
	admin, err := s.connection.Connect(ctx, kgo.ClientID(loadgen.ClientID))
	return &target{serverRun: s, admin: admin, prefix: "oncelog-bench-" + strings.ToLower(rand.Text()[:12])}, err
}

// prepare says which topics the loads use, and gives them the partitions of an existing one. If that has
// records, a load that only reads is set to read those.
func (t *target) prepare(ctx context.Context, loads []*serverLoad, stderr io.Writer) error {
	err := t.connection.Within(ctx, func(ctx context.Context) (err error) {
		if t.existing == "" {
			return loadgen.CheckCreates(ctx, t.admin)
		}
		t.layout, err = loadgen.ReadLayout(ctx, t.admin, t.existing)
		return err
	})
	switch {
	case errors.Is(err, loadgen.ErrCannotCreate):
		return fmt.Errorf("%w: name an existing one with --topic", err)
	case err != nil && t.existing != "":
		return fmt.Errorf("topic %s: %w", t.existing, t.connection.Explain(err))
	case err != nil:
		return t.connection.Explain(err)
	case t.existing == "":
		ui.Note(stderr, "each round creates and deletes a topic %s-N", t.prefix)
		return nil
	}
	starts, ends, err := t.extent(ctx)
	if err != nil {
		return fmt.Errorf("topic %s: %w", t.existing, err)
	}
	hasRecords, reads, writes := !slices.Equal(starts, ends), false, false
	for _, l := range loads {
		l.partitions = len(t.layout.Leaders)
		l.readsExisting = l.onlyReads && hasRecords
		if l.readsExisting {
			l.compression = batch.CodecNone.String()
		}
		reads = reads || l.readsExisting
		writes = writes || !l.readsExisting
	}
	if reads {
		ui.Note(stderr, "consume reads the existing records of the topic %s, so --size, --batch, --bytes and --compression do not apply to it", t.existing)
	}
	if writes && hasRecords {
		ui.Note(stderr, "the topic %s already has records, and its consumers will also get the made-up records of this benchmark", t.existing)
	}
	if writes {
		ui.Note(stderr, "the records of all rounds stay in the topic %s", t.existing)
	}
	return nil
}

// extent returns the start and end offsets of the partitions of the existing topic.
func (t *target) extent(ctx context.Context) (starts, ends []int64, err error) {
	err = t.connection.Within(ctx, func(ctx context.Context) (err error) {
		if ends, err = loadgen.AwaitEnds(ctx, t.admin, t.existing, len(t.layout.Leaders)); err != nil {
			return err
		}
		starts, err = loadgen.ReadStarts(ctx, t.admin, t.existing, len(ends))
		return err
	})
	return starts, ends, err
}

// describe returns the first line of a report.
func (t *target) describe(loads []*serverLoad) string {
	topics := counted(t.layout.Replicas, "replica")
	if !slices.ContainsFunc(loads, func(l *serverLoad) bool { return l.partitions != loads[0].partitions }) {
		topics = counted(loads[0].partitions, "partition") + " and " + topics
	}
	if t.existing != "" {
		return fmt.Sprintf("Broker %s, topic %s with %s", t.connection.Servers(), t.existing, topics)
	}
	return fmt.Sprintf("Broker %s, topics with %s", t.connection.Servers(), topics)
}

var errLeftBehind = errors.New("stopped, so that no more topics remain")

// measure warms the broker up and runs the rounds of a load. It returns those that were completed.
func (t *target) measure(ctx context.Context, l *serverLoad, meter *timeline.Meter, progress *ui.Progress) (rounds []serverRound, err error) {
	name := strings.TrimSpace(l.name + " " + pointText(l.point))
	progress.Text(name + ": warm-up")
	if err := t.warmUp(ctx, l); err != nil {
		return nil, err
	}
	t.meter = meter
	defer func() { t.meter = nil }()
	for len(rounds) < t.rounds {
		progress.Text(fmt.Sprintf("%s: round %d of %d", name, len(rounds)+1, t.rounds))
		round, err := t.round(ctx, l)
		if err != nil {
			return rounds, t.explain(ctx, l, err)
		}
		rounds = append(rounds, round)
		if t.leftBehind != nil {
			return rounds, errLeftBehind
		}
	}
	return rounds, nil
}

// warmUp runs rounds that are not measured until their time adds up to the warm-up. One round may not
// be enough, because it also ends at its limit of bytes.
func (t *target) warmUp(ctx context.Context, l *serverLoad) error {
	shortened := *l
	for left := t.warmup; left > 0; {
		shortened.length = min(l.length, left)
		began := time.Now()
		if _, err := t.round(ctx, &shortened); err != nil {
			return t.explain(ctx, l, err)
		}
		if t.leftBehind != nil {
			return errLeftBehind
		}
		left -= time.Since(began)
	}
	return nil
}

// explain returns the error of a round for the user.
func (t *target) explain(ctx context.Context, l *serverLoad, err error) error {
	switch {
	case ctx.Err() != nil:
		return context.Canceled
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, workload.ErrStalled):
		return fmt.Errorf("%s: %w", l.name, t.connection.TimedOut())
	}
	return fmt.Errorf("%s: %w", l.name, t.connection.Explain(err))
}

// round runs a load on the existing topic, or on a new one. A new topic is deleted afterwards, so a long run needs no
// more disk space than a round.
func (t *target) round(ctx context.Context, l *serverLoad) (serverRound, error) {
	if err := ctx.Err(); err != nil {
		return serverRound{}, err
	}
	if t.existing != "" {
		t.topic = t.existing
		return t.load(ctx, l)
	}
	t.topics++
	t.topic = fmt.Sprint(t.prefix, "-", t.topics)
	// An interrupt must not end this request, or the topic could appear after its deletion.
	err := t.connection.Within(context.WithoutCancel(ctx), func(ctx context.Context) error {
		return loadgen.CreateTopic(ctx, t.admin, t.topic, l.partitions, t.replicas)
	})
	if refusal, ok := errors.AsType[*kerr.Error](err); !ok || refusal.Retriable { // Otherwise, the topic is not ours.
		defer t.deleteTopic(ctx)
	}
	if err != nil {
		return serverRound{}, fmt.Errorf("create topic %s: %w", t.topic, err)
	}
	return t.load(ctx, l)
}

// load waits until the topic of a round is ready, and runs the load on it.
func (t *target) load(ctx context.Context, l *serverLoad) (serverRound, error) {
	err := t.connection.Within(ctx, func(ctx context.Context) (err error) {
		if t.starts, err = loadgen.AwaitEnds(ctx, t.admin, t.topic, l.partitions); err != nil {
			return err
		}
		layout, err := loadgen.AwaitLayout(ctx, t.admin, t.topic)
		if err == nil {
			t.layout = layout
		}
		return err
	})
	if err != nil {
		return serverRound{}, fmt.Errorf("wait for topic %s: %w", t.topic, err)
	}
	return l.round(t, ctx, l)
}

func (t *target) deleteTopic(ctx context.Context) {
	err := t.connection.Within(context.WithoutCancel(ctx), func(ctx context.Context) error {
		return loadgen.DeleteTopic(ctx, t.admin, t.topic)
	})
	if err != nil && !errors.Is(err, kerr.UnknownTopicOrPartition) {
		t.leftBehind = errors.Join(t.leftBehind, fmt.Errorf(
			"topic %s may remain: %w\nDelete it with 'oncelog topic delete %[1]s'", t.topic, err))
	}
}

// abort ends the transactions that an interrupted or failed round may have left ongoing.
func (t *target) abort(ctx context.Context, ids []string) {
	err := t.connection.Within(context.WithoutCancel(ctx), func(ctx context.Context) error {
		return loadgen.Each(ctx, len(ids), func(ctx context.Context, i int) error { return loadgen.Abort(ctx, t.admin, ids[i]) })
	})
	if err != nil {
		t.leftBehind = errors.Join(t.leftBehind, fmt.Errorf("transactions of %s stay ongoing until they time out: %w", t.prefix, err))
	}
}

// client returns a client that produces each record to the topic at once.
func (t *target) client(l *serverLoad, more ...kgo.Opt) (*kgo.Client, error) {
	return t.connection.Client(slices.Concat([]kgo.Opt{kgo.ClientID(loadgen.ClientID), kgo.DefaultProduceTopic(t.topic),
		kgo.ProducerLinger(0), kgo.ProducerBatchCompression(client.Compressions[l.compression])}, more)...)
}

// withConns connects to each address, and then measures how long the work on all connections takes.
func (t *target) withConns(ctx context.Context, l *serverLoad, meter *timeline.Meter, addresses []string, work func(i int, c *loadgen.Conn, until time.Time) error) (serverRound, error) {
	tally, conns := loadgen.NewTally(), make([]*loadgen.Conn, len(addresses))
	for i, address := range addresses {
		c, err := loadgen.DialAs(ctx, t.admin, address, t.connection.Timeout)
		if err != nil {
			return serverRound{}, err
		}
		defer c.Close()
		c.Tally, conns[i] = tally, c
	}
	tally.Meter = meter
	began := time.Now()
	err := tally.Each(ctx, len(conns), func(ctx context.Context, i int) error {
		defer context.AfterFunc(ctx, conns[i].Close)()
		if err := work(i, conns[i], began.Add(l.length)); err != nil {
			return fmt.Errorf("broker %s: %w", addresses[i], err)
		}
		return nil
	})
	return serverRound{Tally: tally, elapsed: time.Since(began)}, err
}
