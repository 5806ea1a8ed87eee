package store

import (
	"errors"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/storage"
)

// TestGroups_Records: what a coordinator stores of a group is there after a restart, beside its
// offsets, and goes with the group.
func TestGroups_Records(t *testing.T) {
	fs := oncelog.NewMemFS()
	s := openMem(t, fs)
	// The record of a member, type 5, of group g and member m.
	r := storage.GroupRecord{Key: []byte("\x00\x05\x00\x01g\x00\x01m"), Value: []byte("a member")}
	at, err := owner.Inside(s.Groups()).PublishRecords(t.Context(), "g", []storage.GroupRecord{r})
	if err != nil {
		t.Fatal(err)
	}
	if errs := s.Await(t.Context(), []oncelog.Position{at}, oncelog.DurabilityDefault); errs != nil {
		t.Fatal(errs)
	}
	if err := s.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	s = openMem(t, fs)
	got, err := owner.Inside(s.Groups()).Records(t.Context(), "g")
	if err != nil || len(got) != 1 || string(got[0].Key) != string(r.Key) || string(got[0].Value) != string(r.Value) {
		t.Errorf("records are %q, %v", got, err)
	}
	if d, err := s.Groups().Describe(t.Context(), "g"); err != nil || d.Kind != oncelog.GroupConsumer || d.Members != 1 {
		t.Errorf("the group is %+v, %v", d, err)
	}
	if _, err := owner.Inside(s.Groups()).PublishRecords(t.Context(), "h", []storage.GroupRecord{r}); !errors.Is(err, oncelog.ErrInvalidGroup) {
		t.Errorf("a record of another group: %v", err)
	}
	if err := s.Groups().Delete(t.Context(), "g"); err != nil {
		t.Fatal(err)
	}
	if got, err := owner.Inside(s.Groups()).Records(t.Context(), "g"); err != nil || len(got) != 0 {
		t.Errorf("records of a deleted group are %q, %v", got, err)
	}
}
