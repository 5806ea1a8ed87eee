package vfs

import "testing"

func TestTuning_PassesWrappers(t *testing.T) {
	want := Tuning{CutBytes: 500, Overlap: true}
	mem := NewMem()
	mem.SetTuning(want)
	for name, fsys := range map[string]FS{
		"clone":             mem.KillClone(),
		"machine":           Tuned(Machine(), want),
		"program's wrapper": Tuned(struct{ FS }{mem}, want),
	} {
		if got := TuningOf(Guard(NewAnchor(&Retry{FS: fsys}))); got != want {
			t.Errorf("%s: the tuning is %+v, want %+v", name, got, want)
		}
	}
}

func TestTuning_OnlyMemSimulatesDirectWrites(t *testing.T) {
	tuning := Tuning{PortionBytes: 1}
	mem := NewMem()
	if hasDirect(Tuned(mem, tuning), ".") {
		t.Error("Tuned gives direct writes to a file system that has none")
	}
	mem.SetTuning(tuning)
	if !hasDirect(mem, ".") {
		t.Error("a Mem with a size of portions has no direct writes")
	}
}
