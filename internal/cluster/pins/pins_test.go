package pins

import (
	"bytes"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/internal/vfs/vfstest"
)

const name = "data/t-0/1.log"

var (
	content = []byte("0123456789")
	pinned  = Range{Name: name, From: 4, To: 6}
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// bed is an FS with one open file.
type bed struct {
	*FS[string]
	disk    *faultfs.FS
	file    vfs.File
	rescued []string
	refusal error
	keeps   bool
	kept    []string
}

func newBed(t *testing.T) *bed {
	b := &bed{disk: faultfs.New(vfs.NewMem(), faultfs.Plan{})}
	b.FS = New(b.disk, func(holders []string) error {
		b.wantIntact(t)
		b.rescued = append(b.rescued, holders...)
		return b.refusal
	}, func(file string, _ []string) bool {
		b.wantIntact(t)
		b.kept = append(b.kept, file)
		return b.keeps
	})
	must(t, errors.Join(b.Mkdir("data", 0o755), b.Mkdir("data/t-0", 0o755), b.Mkdir("data/t-01", 0o755)))
	must(t, errors.Join(vfs.WriteTemp(b, name, content), vfs.WriteTemp(b, "data/t-0/other", nil)))
	var err error
	b.file, err = b.OpenFile(name, os.O_RDWR, 0)
	must(t, err)
	return b
}

func (b *bed) wantIntact(t *testing.T) {
	t.Helper()
	if got, err := vfs.ReadFile(b, name, 100); err != nil || !bytes.Equal(got, content) {
		t.Errorf("the file has %q: %v", got, err)
	}
}

func write(pos int64, n int) func(*bed) error {
	return func(b *bed) error {
		_, err := b.file.WriteAt(make([]byte, n), pos)
		return err
	}
}

// harmful has every way in which the pinned bytes can be lost.
var harmful = map[string]func(*bed) error{
	"write of the first byte": write(0, 5),
	"write of the last byte":  write(5, 9),
	"write in parts": func(b *bed) error {
		_, err := b.file.WriteVAt([][]byte{{1, 2}, {3}}, 2)
		return err
	},
	"truncation": func(b *bed) error { return b.file.Truncate(5) },
	"opening that truncates": func(b *bed) error {
		_, err := b.OpenFile("data/./t-0/1.log", os.O_RDWR|os.O_TRUNC, 0)
		return err
	},
	"writable mapping": func(b *bed) error {
		_, err := b.file.Map(10, true)
		return err
	},
	"removal":                    func(b *bed) error { return b.Remove(name) },
	"removal of the segment":     func(b *bed) error { return b.Rename(name, name+".deleted") },
	"removal of the partition":   func(b *bed) error { return b.Rename("data/t-0", "data/t-0.1f-delete") },
	"rename":                     func(b *bed) error { return b.Rename(name, name+".cut") },
	"replacement":                func(b *bed) error { return b.Rename("data/t-0/other", name) },
	"rename of the directory":    func(b *bed) error { return b.Rename("data/t-0/", "data/gone") },
	"rename of the one above it": func(b *bed) error { return b.Rename("data", "gone") },
}

func TestFS_RescuesBeforeAnyLoss(t *testing.T) {
	for what, do := range harmful {
		t.Run(what, func(t *testing.T) {
			b := newBed(t)
			if !b.Hold("entry", pinned) {
				t.Fatal("Hold declines")
			}
			b.refusal = errors.New("no descriptor")
			if err := do(b); err != b.refusal {
				t.Fatalf("got %v, want the error of the rescue", err)
			}
			b.wantIntact(t)
			b.refusal = nil
			must(t, do(b))
			if !slices.Equal(b.rescued, []string{"entry", "entry"}) {
				t.Errorf("rescued %q", b.rescued)
			}
		})
	}
}

func TestFS_KeepsOnlyRemovedFiles(t *testing.T) {
	for what, do := range harmful {
		t.Run(what, func(t *testing.T) {
			b := newBed(t)
			b.keeps = true
			b.Restore("entry", pinned)
			must(t, do(b))
			isRemoval := strings.HasPrefix(what, "removal") || what == "replacement"
			if isRemoval != slices.Equal(b.kept, []string{name}) || isRemoval != (len(b.rescued) == 0) {
				t.Fatalf("kept %q, and rescued %q", b.kept, b.rescued)
			}
			if !isRemoval {
				return
			}
			b.rescue = func([]string) error { return errors.ErrUnsupported }
			if b.file.Truncate(0) == nil {
				t.Error("an open descriptor cuts the file that was kept")
			}
		})
	}
}

func TestFS_LeavesOtherOperationsAlone(t *testing.T) {
	b := newBed(t)
	b.Restore("entry", pinned)
	_, err := b.file.Map(10, false)
	must(t, errors.Join(err, write(0, 4)(b), write(6, 9)(b), b.file.Truncate(6), b.file.Allocate(20),
		b.Remove("data/t-0/other"), b.Rename("data/t-01", "data/t-02")))
	b.Release(func(string) bool { return true })
	must(t, errors.Join(write(0, 9)(b), b.file.Close()))
	if len(b.rescued) > 0 || len(b.nodes) > 0 || len(b.below) > 0 {
		t.Errorf("rescued %q, and remembers %v and %v", b.rescued, b.nodes, b.below)
	}
}

// An operation that has found no pin must not meet one that was added before it takes effect.
func TestHold_DeclinesDuringAnOperation(t *testing.T) {
	for what, do := range harmful {
		t.Run(what, func(t *testing.T) {
			b := newBed(t)
			b.disk.SetPlan(faultfs.Plan{Hook: func(faultfs.Op) error {
				if b.Hold("entry", pinned) {
					t.Error("Hold succeeds")
				}
				return nil
			}})
			must(t, do(b))
			if b.disk.Count() == 0 {
				t.Error("the hook has not run")
			}
		})
	}
}

func TestHold_FollowsTheOpenFile(t *testing.T) {
	b := newBed(t)
	must(t, b.Rename("data/t-0", "data/moved"))
	if b.Hold("entry", pinned) {
		t.Error("Hold accepts the name that the file has lost")
	}
	must(t, b.Rename("data/moved", "data/t-0"))
	if !b.Hold("entry", pinned) {
		t.Error("Hold declines the name that the file has got")
	}
	must(t, write(4, 1)(b))
	if len(b.rescued) != 1 {
		t.Errorf("a write through the earlier descriptor has rescued %q", b.rescued)
	}
}

func TestFS_PassesOptionalMethodsOn(t *testing.T) {
	vfstest.CheckWrapper(t, func(inner vfs.FS) vfs.FS { return New[string](inner, nil, nil) })
}
