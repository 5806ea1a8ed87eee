package store

import (
	"testing"

	"github.com/oncelog/oncelog"
)

// TestWork_ReadOnly checks that Work does nothing in a read-only store.
func TestWork_ReadOnly(t *testing.T) {
	mem := closed(t, numbered(t, 3))
	before := memTree(t, mem, "d")
	s, err := oncelog.Open("d", oncelog.Options{FS: mem, ReadOnly: true, Manual: true})
	if err != nil {
		t.Fatal(err)
	}
	s.Work(t.Context())
	if err := s.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	if after := memTree(t, mem, "d"); len(after) != len(before) {
		t.Errorf("files were %d, and are %d", len(before), len(after))
	}
}
