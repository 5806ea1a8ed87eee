package cleanmodel

import (
	"slices"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/batch"
)

const kafkaCleaned = "../../../testdata/kafka-4.1.2-cleaned/"

func recorded(t *testing.T, retention string) []Recorded {
	t.Helper()
	all, err := ReadRecorded(kafkaCleaned + "retention-" + retention)
	if err != nil || len(all) != 3 {
		t.Fatalf("%d passes: %v", len(all), err)
	}
	return all
}

func (r *Recorded) check() error {
	if err := r.Check(r.Found); err != nil {
		return err
	}
	return r.CheckComplete(r.Found)
}

func TestCheck_AcceptsKafka(t *testing.T) {
	for _, r := range slices.Concat(recorded(t, "0"), recorded(t, "86400000")) {
		if err := r.check(); err != nil {
			t.Errorf("%s: %v", r.Dir, err)
		}
	}
}

// Kafka keeps no record that it may remove, except for markers that wait for their horizon. So the
// model must miss any other batch.
func TestCheck_MissesEveryBatchOfKafka(t *testing.T) {
	r := recorded(t, "86400000")[2]
	for i, b := range r.Found {
		err := r.Check(slices.Delete(slices.Clone(r.Found), i, i+1))
		if err == nil && (len(b.Records) > 0 || r.Passes[2].Last[b.BaseOffset] && b.BaseOffset >= r.Passes[1].Below) {
			t.Errorf("the log is accepted without %s", b)
		}
	}
}

func TestCheck_NamesMistakes(t *testing.T) {
	without := func(is func(b *Batch) bool) func(*Recorded) {
		return func(r *Recorded) {
			r.Found = slices.DeleteFunc(r.Found, is)
		}
	}
	for _, c := range []struct {
		want   string
		pass   int
		change func(*Recorded)
	}{
		{"is lost", 0, without(func(b *Batch) bool { return !b.IsControl() && !b.HasDeleteHorizon() })},
		{"gone too early", 0, without(func(b *Batch) bool { return len(b.Records) == 1 && b.Records[0].NullValue })},
		{"gone before its data", 2, without(func(b *Batch) bool { return b.IsControl() && !b.HasDeleteHorizon() })},
		{"marker is gone before 1", 0, func(r *Recorded) {
			*r = recorded(t, "86400000")[2]
			without(func(b *Batch) bool { return b.IsControl() && b.HasDeleteHorizon() })(r)
		}},
		{"last sequence", 0, func(r *Recorded) { r.Passes[0].Last[r.Written[0].BaseOffset] = true }},
		{"is lost", 0, func(r *Recorded) { // all newer records were aborted
			for _, b := range r.Written[len(r.Written)/2:] {
				if b.Marker != nil {
					b.Marker.Commit = false
				}
			}
		}},
		{"no pass may go beyond", 0, func(r *Recorded) { r.Passes[0].Below = 0 }},
		{"its delete horizon is", 0, func(r *Recorded) { r.Passes[0].Retention = 3_600_000 }},
		{"is aborted or not the newest", 0, func(r *Recorded) { r.Found = r.Written }},
		{"after its delete horizon", 0, func(r *Recorded) {
			later := r.Passes[0]
			later.Begin, later.End = later.End+1, later.End+1
			r.Passes = append(r.Passes, later)
		}},
		{"never written", 0, func(r *Recorded) { r.Found = append(r.Found, r.Found[0]) }},
	} {
		r := recorded(t, "0")[c.pass]
		c.change(&r)
		if err := r.check(); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want %q", err, c.want)
		}
	}
}

// Only the marker of a commit may go early, only in a pass of oncelog, and only after ten minutes.
func TestCheck_MarkersOfCommits(t *testing.T) {
	const tenMinutes = 600_000
	for _, c := range []struct {
		isCommit, isOncelog bool
		later               int64
		isAllowed           bool
	}{
		{true, true, tenMinutes, true},
		{true, true, tenMinutes - 1, false},
		{true, false, tenMinutes, false},
		{false, true, tenMinutes, false},
	} {
		marker, err := Decode(batch.AppendMarker(nil, batch.Marker{Producer: batch.Producer{ID: 1}, Commit: c.isCommit}))
		must(t, err)
		first := Pass{Below: marker.NextOffset(), Retention: 86_400_000, IsOncelog: c.isOncelog}
		second := first
		second.Begin, second.End = c.later, c.later
		h := History{Written: []*Batch{marker}, Passes: []Pass{first, second}}
		if err := h.Check(nil); (err == nil) != c.isAllowed {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestSame_FindsAnotherPass(t *testing.T) {
	short, long := recorded(t, "0"), recorded(t, "86400000")
	if err := Same(short[0].Found, long[0].Found, 0); err != nil {
		t.Errorf("the first pass depends on the retention: %v", err)
	}
	if Same(long[2].Found, short[2].Found, len(long[2].Found)) == nil {
		t.Error("tombstones that are left are no difference")
	}
}
