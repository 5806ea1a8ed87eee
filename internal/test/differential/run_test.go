package differential

import (
	"io"
	"math/rand/v2"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/internal/test/replay"
	"github.com/oncelog/oncelog/internal/test/sample"
)

const intendedFile = "../../../broker/differences.md"

// startLocal starts a broker within the process, with the profile of the run and a change to it.
func startLocal(t *testing.T, change func(*broker.Options)) *replay.Local {
	t.Helper()
	o, err := replay.Profile(replay.Guarded)
	if err != nil {
		t.Fatal(err)
	}
	change(&o)
	l, err := replay.StartLocal(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	})
	return l
}

func unchanged(*broker.Options) {}

// localRun compares a changed broker with an unchanged one in Kafka's place.
func localRun(t *testing.T, shares bool, change func(*broker.Options)) *Run {
	t.Helper()
	r, err := NewRun(Config{
		Kafka: startLocal(t, unchanged), Ours: startLocal(t, change), Shares: shares, Intended: &replay.Intended{},
		Patience: time.Minute, Dir: t.TempDir(), Progress: io.Discard,
	})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// differencesOf replays the file of a recording, and returns the differences of each step that
// are not intended.
func differencesOf(t *testing.T, file string, s replay.Server) (all [][]replay.Difference) {
	t.Helper()
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	recording, err := replay.Parse(b)
	if err != nil {
		t.Fatal(err)
	}
	intended, err := replay.ReadIntended(intendedFile)
	if err != nil {
		t.Fatal(err)
	}
	p := replay.NewPlayer(s, replay.Options{Strict: true})
	defer p.Close()
	topics, _ := at(recording, "topics").(object)
	if err := p.CreateTopics(topics); err != nil {
		t.Fatal(err)
	}
	for _, step := range elements(recording, "steps") {
		a, err := p.Play(step.(object))
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, slices.DeleteFunc(p.Against(step.(object), a), func(d replay.Difference) bool {
			return intended.Find("", a.To, at(step, "expect"), d) != nil
		}))
	}
	return all
}

// TestRun_EqualBrokers: the sequences send every served version, every request is answered, and
// no answer depends on chance or timing.
func TestRun_EqualBrokers(t *testing.T) {
	r := localRun(t, false, unchanged)
	if err := r.Explore(t.Context(), 1, func(n int) bool { return len(r.Missing()) == 0 || n == 500 }); err != nil {
		t.Fatal(err)
	}
	if err := r.Restart(1, "kill"); err != nil {
		t.Fatal(err)
	}
	if len(r.Missing())+len(r.Found)+len(r.Unreliable) > 0 {
		t.Errorf("never sent: %v\ndifferences: %v\nnot reliable: %v", r.Missing(), r.Found, r.Unreliable)
	}
	var summary strings.Builder
	r.Progress = &summary
	if err := r.Summarize(); err != nil {
		t.Fatal(err)
	}
	ends := regexp.MustCompile(`\d+ × ended a sequence: .*\nknown differences have ended [1-9]\d* of \d+ sequences`)
	if !ends.MatchString(summary.String()) {
		t.Errorf("the summary lacks the sequences that ended early:\n%s", &summary)
	}
}

// TestRun_DifferentClocks: no answer depends on how fast a broker is. The clock of one broker stands still unless the run
// sleeps, and that of the other also advances whenever it is read.
func TestRun_DifferentClocks(t *testing.T) {
	sample.Slow(t)
	const newest = -3
	toFirst := func(field string, value any) []any {
		return []any{object{"Topic": "$t", "Partitions": []any{object{"Partition": 0, field: value}}}}
	}
	askNewest := func(g *gen) { g.send("ListOffsets", 7, object{"Topics": toFirst("Timestamp", newest)}) }
	markByHand := func(g *gen) {
		marker := object{"ProducerID": 1 << 40, "Topics": []any{object{"Topic": "$t", "Partitions": []any{0}}}}
		g.ask("WriteTxnMarkers", object{"Markers": []any{marker}})
	}
	families := map[string]family{
		"coordinator": {produceInTransaction, produceInTransaction, endTransaction, initProducer},
		"by hand":     {alterLimits, markByHand},
		"append time": {alterLimits, produce},
		"pipeline":    {alterLimits, pipeline},
	}
	for name, moves := range families {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var readings atomic.Int64
				r := localRun(t, false, func(o *broker.Options) {
					o.Store.Now = func() time.Time { return time.Now().Add(time.Duration(readings.Add(1)) * time.Millisecond) }
				})
				for seed := range uint64(5) {
					s := sequence{seed: seed, theme: name, members: 1}
					random := rand.New(rand.NewPCG(seed, 0))
					for range sequenceMoves {
						s.add(random, moves, 1)
						s.add(random, family{askNewest}, 1)
					}
					if err := r.examine(s); err != nil {
						t.Fatal(err)
					}
				}
				if len(r.Found)+len(r.Unreliable) > 0 {
					t.Errorf("differences: %v\nnot reliable: %v", r.Found, r.Unreliable)
				}
			})
		})
	}
}

// TestRun_NoCompaction: a broker whose cleaner would run during a sequence gives the same answers as one whose cleaner would not.
func TestRun_NoCompaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := localRun(t, false, func(o *broker.Options) { o.Store.Compaction.Interval = time.Second })
		compact := func(g *gen) {
			config := object{"Name": "cleanup.policy", "Value": "compact"}
			g.send("IncrementalAlterConfigs", 1, object{"Resources": []any{object{"ResourceType": topicResource, "ResourceName": "$u", "Configs": []any{config}}}})
			for _, ms := range []any{2000, g.time()} { // The second batch begins a new segment.
				records := []any{object{"records": 3, "key": "k", "time": ms}}
				g.send("Produce", 9, object{"Acks": -1, "TimeoutMillis": timeout, "Topics": []any{
					object{"Topic": "$u", "Partitions": []any{object{"Partition": 0, "Records": records}}},
				}})
			}
			time.Sleep(5 * time.Second)
			g.send("Fetch", 12, object{"MaxBytes": 1 << 20, "SessionEpoch": -1, "Topics": []any{
				object{"Topic": "$u", "Partitions": []any{object{"Partition": 0, "PartitionMaxBytes": 1 << 20}}},
			}})
		}
		if err := r.examine(sequence{members: 1, moves: []move{{do: compact}}}); err != nil {
			t.Fatal(err)
		}
		if len(r.Found)+len(r.Unreliable) > 0 {
			t.Errorf("differences: %v\nnot reliable: %v", r.Found, r.Unreliable)
		}
	})
}

// TestRun_Shares: the sequences of share groups send every version and find no difference between equal brokers,
// but they find a broker that lets a group hold fewer records.
func TestRun_Shares(t *testing.T) {
	r := localRun(t, true, unchanged)
	if err := r.Explore(t.Context(), 1, func(n int) bool { return n == len(shareThemes) }); err != nil {
		t.Fatal(err)
	}
	if len(r.Missing())+len(r.Found)+len(r.Unreliable) > 0 {
		t.Errorf("never sent: %v\ndifferences: %v\nnot reliable: %v", r.Missing(), r.Found, r.Unreliable)
	}
	r = localRun(t, true, func(o *broker.Options) { o.Shares.LocksMax.Default = 3 })
	err := r.Explore(t.Context(), 1, func(n int) bool { return len(r.Found) > 0 || n == len(shareThemes) })
	if err != nil || len(r.Found) == 0 || !strings.HasPrefix(r.Found[0].Kind, "ShareFetch") {
		t.Errorf("found %v, want a difference in ShareFetch: %v", r.Found, err)
	}
}

// TestRun_ShrinksToRecording: a difference becomes a short recording, which fails in its last step
// with the changed broker only.
func TestRun_ShrinksToRecording(t *testing.T) {
	open := func(o *broker.Options) { o.Access.AllowWithoutRule = true }
	r := localRun(t, false, open)
	r.Shrinks = 100
	if err := r.Explore(t.Context(), 1, func(n int) bool { return len(r.Found) > 0 || n == 100 }); err != nil || len(r.Found) == 0 {
		t.Fatalf("found nothing: %v", err)
	}
	found := r.Found[0]
	if found.Steps > 4 {
		t.Errorf("%s has %d steps; no move with a user has more than 4", found.Text, found.Steps)
	}
	if all := slices.Concat(differencesOf(t, found.File, startLocal(t, unchanged))...); len(all) > 0 {
		t.Errorf("the unchanged broker differs from the recording: %v", all)
	}
	if all := differencesOf(t, found.File, startLocal(t, open)); len(all[len(all)-1]) == 0 {
		t.Errorf("the last step does not show %s: %v", found.Text, all)
	}
}

func TestSmaller(t *testing.T) {
	got := smaller(object{"a": []any{1, object{"b": []any{2, 3}}}, "c": []any{4}})
	want := []any{
		object{"a": []any{object{"b": []any{2, 3}}}, "c": []any{4}},
		object{"a": []any{1}, "c": []any{4}},
		object{"a": []any{1, object{"b": []any{3}}}, "c": []any{4}},
		object{"a": []any{1, object{"b": []any{2}}}, "c": []any{4}},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
