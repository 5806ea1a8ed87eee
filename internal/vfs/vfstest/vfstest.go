// Package vfstest checks the module's own wrappers of a file system against the list of optional methods.
package vfstest

import (
	"io"
	"io/fs"
	"os"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/vfs"
)

// Reads has the optional methods that a vfs.ReadWrapper refuses.
var Reads = []string{"OpenWindow", "SendFile"}

// CheckWrapper checks that a wrapper passes on every optional method of vfs.FullFS and vfs.FullFile, except
// the refused ones. It must not pass those on.
func CheckWrapper(t *testing.T, wrap func(vfs.FS) vfs.FS, refused ...string) {
	t.Helper()
	inner := &spy{FS: vfs.NewMem()}
	if err := vfs.WriteTemp(inner.FS, "f", nil); err != nil {
		t.Fatal(err)
	}
	fsys := wrap(inner)
	inner.check(t, fsys, reflect.TypeFor[vfs.FullFS](), reflect.TypeFor[vfs.FS](), refused)
	for _, open := range []func() (vfs.File, error){
		func() (vfs.File, error) { return fsys.Open("f") },
		func() (vfs.File, error) { return fsys.OpenFile("f", os.O_RDONLY, 0) },
	} {
		f, err := open()
		if err != nil {
			t.Fatal(err)
		}
		inner.check(t, f, reflect.TypeFor[vfs.FullFile](), reflect.TypeFor[vfs.File](), refused)
		if err := f.Close(); err != nil {
			t.Error(err)
		}
	}
}

// check calls each method that the interface full has and the interface required lacks.
func (s *spy) check(t *testing.T, wrapper any, full, required reflect.Type, refused []string) {
	t.Helper()
	for m := range full.Methods() {
		if _, isRequired := required.MethodByName(m.Name); isRequired {
			continue
		}
		s.called = nil
		call(wrapper, m.Name)
		passed, want := slices.Contains(s.called, m.Name), !slices.Contains(refused, m.Name)
		if passed != want {
			t.Errorf("%T passes %s on: %t, want %t", wrapper, m.Name, passed, want)
		}
	}
}

// call calls a method with zero values, if the wrapper has it. It follows a chain of Unwrap to its end.
func call(wrapper any, name string) {
	method := reflect.ValueOf(wrapper).MethodByName(name)
	if !method.IsValid() {
		return
	}
	var args []reflect.Value
	for in := range method.Type().Ins() {
		if in == reflect.TypeFor[[]string]() {
			args = append(args, reflect.ValueOf([]string{"."}))
		} else {
			args = append(args, reflect.Zero(in))
		}
	}
	results := method.Call(args)
	if name == "Unwrap" {
		call(results[0].Interface(), name)
	}
}

// spy is a file system with all optional methods, which record their names and do nothing else.
type spy struct {
	vfs.FS
	called []string
}

var (
	_ vfs.FullFS   = (*spy)(nil)
	_ vfs.FullFile = spyFile{}
)

// record records a call, and returns an error for it.
func (s *spy) record(name string) error {
	s.called = append(s.called, name)
	return fs.ErrInvalid
}

func (s *spy) Open(name string) (vfs.File, error) { return s.OpenFile(name, os.O_RDONLY, 0) }

func (s *spy) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := s.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return spyFile{f, s}, nil
}

func (s *spy) Resolve(string) (string, error)   { return "", s.record("Resolve") }
func (s *spy) Chmod(string, fs.FileMode) error  { return s.record("Chmod") }
func (s *spy) Holder(string) string             { return s.record("Holder").Error() }
func (s *spy) Link(_, _ string) error           { return s.record("Link") }
func (s *spy) Clone(_, _ string) error          { return s.record("Clone") }
func (s *spy) Borrow(string) (io.Closer, error) { return nil, s.record("Borrow") }
func (s *spy) Borrowed(string) bool             { return s.record("Borrowed") == nil }
func (s *spy) CanSyncAll(string) bool           { return s.record("CanSyncAll") == nil }
func (s *spy) SyncAll([]string) error           { return s.record("SyncAll") }

func (s *spy) Space(string) (free, total int64) {
	_ = s.record("Space")
	return -1, -1
}

func (s *spy) Tuning() vfs.Tuning {
	_ = s.record("Tuning")
	return vfs.Tuning{}
}

// spyFile is a file of a spy.
type spyFile struct {
	vfs.File
	spy *spy
}

func (f spyFile) CheckOrphan() error                        { return f.spy.record("CheckOrphan") }
func (f spyFile) SetModified(time.Time) error               { return f.spy.record("SetModified") }
func (f spyFile) OpenWindow(_, _ int64) (vfs.Window, error) { return nil, f.spy.record("OpenWindow") }
func (f spyFile) SendFile(uintptr, int64, int) (int, error) { return 0, f.spy.record("SendFile") }

// StartSync succeeds, because a Guard would refuse all later syncs.
func (f spyFile) StartSync(_, _ int64) error {
	_ = f.spy.record("StartSync")
	return nil
}

// SyncRange succeeds for the same reason.
func (f spyFile) SyncRange(_, _ int64) error {
	_ = f.spy.record("SyncRange")
	return nil
}

func (f spyFile) Unwrap() vfs.File {
	_ = f.spy.record("Unwrap")
	return f.File
}

func (f spyFile) DataEnd(size int64) int64 {
	_ = f.spy.record("DataEnd")
	return size
}
