package txn

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/test/kafkadir"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// TestResume (51 to 55): after a kill following any record of a commit, the next
// coordinator completes the transaction as decided in the transaction log.
func TestResume(t *testing.T) {
	stop := errors.New("here the process ends")
	for _, commit := range []bool{true, false} {
		for stage := range 4 { // number of markers that are written before the kill
			t.Run(fmt.Sprintf("commit=%t/markers=%d", commit, stage), func(t *testing.T) {
				b := newBed(t, Options{})
				p := b.init("x")
				for i := range int32(3) {
					b.mustSend("x", p, part("t", i), 0, 1)
				}
				for i := stage; i < 3; i++ {
					b.broken[part("t", int32(i))] = stop
				}
				cancelled, cancel := context.WithCancel(ctx)
				defer cancel()
				b.barrier = func(set []topic.Partition) error {
					if set[0] == stateLog { // the transaction is decided, and the markers follow
						cancel()
					}
					return nil
				}
				_, err := b.c.End(cancelled, "x", p, EndOptions{Commit: commit, TV2: true})
				if stage < 3 {
					b.want(err, ErrOutcomeUnknown, "end")
					b.want(err, log.ErrOutcomeUnknown, "end")
				}
				b.crash()
				want := CompleteAbort
				if commit {
					want = CompleteCommit
				}
				if got := b.state("x"); got != want {
					t.Errorf("resumed to %s, want %s", got, want)
				}
				for i := range int32(3) {
					if f := b.logs[part("t", i)].Frontiers(); f.LogEnd != 2 || f.LastStable != 2 {
						t.Errorf("t-%d has frontiers %+v, want one record and one marker", i, f)
					}
					if commit {
						b.wantVisible(part("t", i), "0")
					} else {
						b.wantVisible(part("t", i))
					}
				}
				next, err := b.end("x", p, commit)
				if b.want(err, nil, "asked again"); next.Epoch != p.Epoch+1 {
					t.Errorf("answered with %+v", next)
				}
			})
		}
	}
	// 51, 52: a transaction without a decision times out.
	b := newBed(t, Options{})
	p := b.init("x")
	b.mustSend("x", p, part("t", 0), 0, 1)
	b.crash()
	if b.state("x") != Ongoing {
		t.Fatalf("an undecided transaction is %s after a restart", b.state("x"))
	}
	b.sleep(61 * time.Second)
	if b.state("x") != CompleteAbort {
		t.Errorf("after its timeout it is %s", b.state("x"))
	}
	b.wantStable()
}

// TestMarkerLater (48, 49): a partition that cannot take its marker gets it later, and
// does not delay others.
func TestMarkerLater(t *testing.T) {
	b := newBed(t, Options{})
	p := b.init("x")
	b.mustSend("x", p, part("t", 0), 0, 1)
	b.mustSend("x", p, part("t", 1), 0, 1)
	b.broken[part("t", 0)] = errors.New("not now")
	_, err := b.c.End(ctx, "x", p, EndOptions{Commit: true, TV2: true, Async: true})
	b.want(err, nil, "the decision")
	b.wantVisible(part("t", 1), "0")
	d, err := b.c.Describe(ctx, "x")
	if err != nil || d.State != PrepareCommit || !reflect.DeepEqual(d.Partitions, []topic.Partition{part("t", 0)}) {
		t.Errorf("meanwhile it is %+v, %v", d, err)
	}
	_, err = b.end("x", p, true)
	b.want(err, ErrConcurrent, "another end meanwhile")
	_, err = b.c.InitProducerID(ctx, "x", InitOptions{})
	b.want(err, ErrConcurrent, "init meanwhile")
	b.want(b.c.Enlist(ctx, "x", p, []topic.Partition{part("t", 2)}), ErrConcurrent, "add meanwhile")
	cancelled, cancel := context.WithCancel(ctx)
	cancel()
	b.c.Work(cancelled)                // a cancelled context loses no retry
	_ = b.logs[part("t", 0)].Abandon() // the partition gets another log
	b.openLog(part("t", 0))
	delete(b.broken, part("t", 0))
	b.sleep(0)
	b.wantVisible(part("t", 0), "0")
	if b.state("x") != CompleteCommit {
		t.Errorf("then it is %s", b.state("x"))
	}
	b.wantStable()
	if f := b.logs[part("t", 1)].Frontiers(); f.LogEnd != 2 {
		t.Errorf("t-1 ends at %d: it has a second marker", f.LogEnd)
	}
}

// TestCompletionLater (49): all markers are written, but the completion record fails.
// Requests return a retriable error until it is written, and no partition gets a second
// marker.
func TestCompletionLater(t *testing.T) {
	b := newBed(t, Options{})
	p := b.init("x")
	b.mustSend("x", p, part("t", 0), 0, 1)
	b.barrier = func(set []topic.Partition) error {
		if len(set) > 1 && b.state("x") != Ongoing { // the barrier before the completion
			return errors.New("not now")
		}
		return nil
	}
	_, err := b.c.End(ctx, "x", p, EndOptions{Commit: true, TV2: true, Async: true})
	b.want(err, nil, "the decision")
	for range 3 {
		b.wantVisible(part("t", 0), "0")
		if b.state("x") != PrepareCommit {
			t.Errorf("meanwhile it is %s", b.state("x"))
		}
		_, err = b.end("x", p, true)
		b.want(err, ErrConcurrent, "another end meanwhile")
		_, err = b.c.InitProducerID(ctx, "x", InitOptions{})
		b.want(err, ErrConcurrent, "init meanwhile")
		b.sleep(time.Minute)
	}
	b.barrier = nil
	b.sleep(0)
	d, err := b.c.Describe(ctx, "x")
	if err != nil || d.State != CompleteCommit || !d.Updated.Equal(b.now) || len(d.Partitions) > 0 {
		t.Errorf("then it is %+v, %v", d, err)
	}
	if f := b.logs[part("t", 0)].Frontiers(); f.LogEnd != 2 {
		t.Errorf("t-0 ends at %d: it has a second marker", f.LogEnd)
	}
}

// TestPartitionGone (47): a topic that was deleted meanwhile needs no marker.
func TestPartitionGone(t *testing.T) {
	b := newBed(t, Options{})
	p := b.init("x")
	b.mustSend("x", p, part("t", 0), 0, 1)
	b.mustSend("x", p, part("t", 1), 0, 1)
	b.gone[part("t", 0)] = true
	b.mustEnd("x", p, true)
	b.wantVisible(part("t", 1), "0")
}

// fixtures has log directories of real brokers with the brokers' answers; see its
// README.md.
const fixtures = "../testdata/kafka-4.1.2"

// openDirectory returns a bed with the partitions of a directory that Kafka wrote.
func openDirectory(t testing.TB, dir string, o Options) *bed {
	t.Helper()
	b := &bed{t: t, fs: vfs.NewMem(), o: o, reserved: 1 << 48, first: 1 << 48, now: time.UnixMilli(at0)}
	b.logs, b.gone, b.broken = map[topic.Partition]*log.Log{}, map[topic.Partition]bool{}, map[topic.Partition]error{}
	b.states = 0
	for _, e := range must(os.ReadDir(dir)) {
		tp, err := topic.ParseDir(e.Name())
		if err != nil || !e.IsDir() || tp.Topic == topic.ClusterMetadata {
			continue
		}
		copyIn(t, b.fs, filepath.Join(dir, e.Name()), e.Name())
		b.openLog(tp)
		if tp.Topic == topic.TransactionState {
			b.states++
		}
	}
	b.wire()
	b.open()
	return b
}

func copyIn(t testing.TB, to vfs.FS, from, name string) {
	t.Helper()
	err := to.Mkdir(name, 0o755)
	for _, e := range must(os.ReadDir(from)) {
		if err == nil && e.Type().IsRegular() {
			err = vfs.Replace(to, name+"/"+e.Name(), must(os.ReadFile(filepath.Join(from, e.Name()))))
		}
	}
	if err != nil {
		t.Fatal(err)
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// TestFixtures reads the transaction logs of real brokers, and compares the state with
// the brokers' responses to DescribeTransactions.
func TestFixtures(t *testing.T) {
	described, states := 0, map[State]int{}
	err := kafkadir.WalkDir(fixtures, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.Name() != "transactions.jsonl" {
			return err
		}
		scenario := filepath.Dir(filepath.Dir(path))
		b := openDirectory(t, filepath.Join(scenario, "data"), Options{ReadOnly: true})
		if b.states == 0 { // a directory with damaged topics only
			if _, err := b.c.Describe(ctx, "x"); !errors.Is(err, ErrUnknownID) {
				t.Errorf("%s: %v", scenario, err)
			}
			return nil
		}
		lines := kafkadir.Lines[kafkadir.Transaction](t, path)
		for _, want := range lines {
			got, err := b.c.Describe(ctx, want.ID)
			if err != nil || want.Error != 0 {
				t.Errorf("%s: %s: %v, Kafka answers error %d", scenario, want.ID, err, want.Error)
				continue
			}
			b.wantTruth(scenario, want, got)
			described++
			states[got.State]++
		}
		if got := len(b.c.List(Filter{})); got != len(lines) {
			t.Errorf("%s: %d ids, Kafka lists %d", scenario, got, len(lines))
		}
		if _, err := b.c.InitProducerID(ctx, "x", InitOptions{}); err != log.ErrReadOnly {
			t.Errorf("%s: a producer is initialised: %v", scenario, err)
		}
		return nil
	})
	if err != nil || described < 60 || states[Ongoing] == 0 || states[CompleteAbort] == 0 || states[Empty] == 0 {
		t.Errorf("%d described, %v, %v", described, states, err)
	}
}

func (b *bed) wantTruth(scenario string, want kafkadir.Transaction, got Description) {
	b.t.Helper()
	start, partitions := int64(-1), []string{}
	if !got.Start.IsZero() {
		start = got.Start.UnixMilli()
	}
	for _, tp := range got.Partitions {
		partitions = append(partitions, tp.String())
	}
	slices.Sort(want.Partitions)
	if got.State.String() != want.State || got.Producer != (batch.Producer{ID: want.ProducerID, Epoch: want.Epoch}) ||
		got.Timeout.Milliseconds() != want.TimeoutMs || start != want.StartMs || !slices.Equal(partitions, want.Partitions) {
		b.t.Errorf("%s: %+v, Kafka says %+v", scenario, got, want)
	}
}

// TestFixturesResumed opens the directory of a broker that was killed between decisions
// and their completion. The transactions must end as they did when the broker started
// again.
func TestFixturesResumed(t *testing.T) {
	type partition struct {
		Topic     string `json:"topic"`
		Partition int32  `json:"partition"`
		Producers []struct {
			ProducerID int64 `json:"producer_id"`
			Epoch      int16 `json:"epoch"`
			TxnStart   int64 `json:"txn_start"`
		} `json:"producers"`
	}
	scenario := filepath.Join(fixtures, "unclean-prepare")
	b := openDirectory(t, filepath.Join(scenario, "crashed", "data"), Options{})
	if len(b.events(EventResumed)) == 0 {
		t.Error("there was nothing to resume")
	}
	for _, want := range kafkadir.Lines[kafkadir.Transaction](t, filepath.Join(scenario, "recovered", "truth", "transactions.jsonl")) {
		got, err := b.c.Describe(ctx, want.ID)
		if err != nil {
			t.Error(err)
			continue
		}
		b.wantTruth(scenario, want, got)
	}
	checked := 0
	for _, path := range must(kafkadir.Glob(filepath.Join(scenario, "recovered", "truth", "*", "partition.json"))) {
		for _, want := range kafkadir.Lines[partition](t, path) {
			l := b.logs[topic.Partition{Topic: want.Topic, Index: want.Partition}]
			for _, p := range want.Producers {
				checked++
				if got, known := l.Producer(p.ProducerID); !known || got.Producer.Epoch != p.Epoch || got.TxnFirst != p.TxnStart {
					t.Errorf("%s: %+v, Kafka says %+v", l.Partition(), got, p)
				}
			}
		}
	}
	if checked == 0 {
		t.Error("no producer was compared")
	}
	for tp, l := range b.logs {
		if f := l.Frontiers(); f.LastStable != f.LogEnd && !strings.HasPrefix(tp.Topic, "__") {
			t.Errorf("%s is stable to %d and ends at %d", tp, f.LastStable, f.LogEnd)
		}
	}
}

// newPart returns a bed whose transaction log has two partitions. The id here belongs to
// the first and away to the second. Both have an ongoing transaction in t-0 and t-1.
func newPart(t *testing.T) (b *bed, here, away string, p, q batch.Producer) {
	t.Helper()
	b = newBed(t, Options{})
	b.states = 2
	b.openLog(part(topic.TransactionState, 1))
	b.reopen()
	for i := 0; here == "" || away == ""; i++ {
		if id := fmt.Sprint("id-", i); PartitionOf(id, 2) == 0 {
			here = id
		} else {
			away = id
		}
	}
	p, q = b.init(here), b.init(away)
	b.mustSend(here, p, part("t", 0), 0, 1)
	b.mustSend(away, q, part("t", 1), 0, 1)
	return b, here, away, p, q
}

// reopen opens the coordinator again with the same logs.
func (b *bed) reopen() {
	b.t.Helper()
	b.c.Close()
	b.open()
}

// TestStatePartition_NotAvailable: a partition of the transaction log is in another
// directory or damaged. Requests for its ids are refused, and their transactions are
// neither ended nor reported as hanging. Other ids are not affected.
func TestStatePartition_NotAvailable(t *testing.T) {
	absent := &ElsewhereError{errors.New("t-1 does not lie here; use the directory that has it")}
	damaged := fmt.Errorf("damaged in its middle: %w", log.ErrCorrupt)
	for name, cause := range map[string]error{"absent": absent, "damaged": damaged} {
		t.Run(name, func(t *testing.T) {
			b, here, away, p, q := newPart(t)
			b.serve(part(topic.TransactionState, 1), cause)
			b.reopen()
			b.sleep(time.Hour) // the timeouts of the transactions pass
			if got := len(b.events(EventOrphanEnded)); got != 0 {
				t.Errorf("%d transactions were ended as orphans", got)
			}
			if got := len(b.events(EventUnreadable)); got != 1 {
				t.Errorf("%d events about the partition, want one", got)
			}
			if got := b.state(here); got != CompleteAbort {
				t.Errorf("the id that is known is %s", got)
			}
			_, err := b.c.Describe(ctx, away)
			b.want(err, cause, "describe")
			if errors.Is(err, ErrUnknownID) || !strings.Contains(err.Error(), away) {
				t.Errorf("describe: %v", err)
			}
			_, err = b.c.InitProducerID(ctx, away, InitOptions{Wait: true})
			b.want(err, cause, "init")
			if want := map[string]Class{"absent": ClassFatal, "damaged": ClassRetriable}[name]; ClassOf(err) != want {
				t.Errorf("init is %s, want %s: %v", ClassOf(err), want, err)
			}
			b.want(b.c.Abort(ctx, away), cause, "abort")
			b.want(owner.Inside(b.c).Missing(ctx), cause, "missing")
			if got := b.c.List(Filter{}); len(got) != 1 || got[0].TransactionalID != here {
				t.Errorf("list: %+v", got)
			}
			found, err := b.c.Hanging(ctx, time.Minute)
			if b.want(err, cause, "hanging"); len(found) != 0 {
				t.Errorf("%+v hang", found)
			}
			l := b.logs[part("t", 1)]
			open := l.Ongoing()[0]
			b.want(b.c.EndHanging(ctx, Hanging{Partition: part("t", 1), Producer: open.Producer, First: open.First}), cause, "end hanging")
			b.serve(part(topic.TransactionState, 1), nil) // it is available again
			if next := b.mustEnd(away, q, true); next == p {
				t.Error("two ids have a producer")
			}
			b.wantVisible(part("t", 1), "0")
		})
	}
}

// TestOrphans_StatePartitionAbsent: transactions of ids whose records are in an absent
// partition look like orphans. Only those of known ids are.
func TestOrphans_StatePartitionAbsent(t *testing.T) {
	b, here, _, p, _ := newPart(t)
	l := b.logs[part("t", 2)] // the transaction log does not list it
	g, _, err := l.Guard(p, 0, true)
	if err != nil {
		t.Fatal(err)
	}
	if err := b.write(l, p, 0, 1, log.AppendOptions{Guard: g}); err != nil {
		t.Fatal(err)
	}
	b.serve(part(topic.TransactionState, 1), &ElsewhereError{errors.New("not here")})
	b.reopen()
	ended := b.events(EventOrphanEnded)
	if len(ended) != 1 || ended[0].TransactionalID != here || ended[0].Partition != part("t", 2) {
		t.Errorf("ended: %+v, want that of %s in t-2", ended, here)
	}
	if len(b.logs[part("t", 1)].Ongoing()) != 1 {
		t.Error("the transaction of an id that is not known was ended")
	}
}

// TestParticipant_Elsewhere: a transaction with a partition in another directory is not
// completed without it, and no other transaction of the id can begin.
func TestParticipant_Elsewhere(t *testing.T) {
	cause := &ElsewhereError{errors.New("t-1 does not lie here")}
	for _, decided := range []bool{false, true} {
		b := newBed(t, Options{})
		p := b.init("x")
		for i := range int32(2) {
			b.mustSend("x", p, part("t", i), 0, 1)
		}
		want := Ongoing
		if decided {
			want = PrepareCommit
			b.serve(part("t", 1), errors.New("later"))
			if _, err := b.c.End(ctx, "x", p, EndOptions{Commit: true, TV2: true, Async: true}); err != nil {
				t.Fatal(err)
			}
		}
		b.serve(part("t", 1), cause)
		b.reopen()
		b.c.Work(ctx)
		_, err := b.c.InitProducerID(ctx, "x", InitOptions{Wait: true})
		b.want(err, cause, "init")
		if got := b.state("x"); got != want {
			t.Errorf("it is %s, want %s", got, want)
		}
		b.serve(part("t", 1), nil)
		b.c.Work(ctx)
		b.init("x")
		if b.wantStable(); decided {
			b.wantVisible(part("t", 1), "0")
		}
	}
}

// TestUnplaced: if the partition of an id cannot be determined, the coordinator shows the
// available state and changes nothing.
func TestUnplaced(t *testing.T) {
	b, here, away, _, _ := newPart(t)
	cause := errors.New("how many partitions there are is not known")
	b.o.host.Unplaced = cause
	b.reopen()
	b.sleep(time.Hour)
	for _, id := range []string{here, away} {
		if got := b.state(id); got != Ongoing {
			t.Errorf("%s is %s", id, got)
		}
		_, err := b.c.InitProducerID(ctx, id, InitOptions{})
		b.want(err, cause, "init")
		b.want(b.c.Abort(ctx, id), cause, "abort")
	}
	_, err := b.c.Describe(ctx, "another")
	b.want(err, cause, "describe")
	b.want(owner.Inside(b.c).Missing(ctx), cause, "missing")
}
