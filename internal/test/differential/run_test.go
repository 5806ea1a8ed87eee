package differential

import (
	"io"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/internal/test/replay"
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
