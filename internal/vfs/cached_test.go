package vfs

import (
	"errors"
	"io/fs"
	"log/slog"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog/internal/test/wrapfs"
)

// eachWrapper runs a test with each kind of wrapper, with and without a Guard above it.
func eachWrapper(t *testing.T, test func(t *testing.T, wrap func(FS) FS)) {
	nameless := wrapfs.Kind{Name: "changes the names of files", Wrap: func(inner FS) FS { return wrapfs.Nameless(wrapfs.Rooted(inner, "/")) }}
	unwrapping := wrapfs.Kind{Name: "has only Unwrap", Wrap: func(inner FS) FS { return wrapfs.Unwrapping(inner, "f", 0) }}
	for _, kind := range append(slices.Clone(wrapfs.Kinds), nameless, unwrapping) {
		t.Run(kind.Name, func(t *testing.T) { test(t, kind.Wrap) })
		t.Run(kind.Name+", guarded", func(t *testing.T) { test(t, func(inner FS) FS { return Guard(kind.Wrap(inner)) }) })
	}
}

func TestRewrite_ThroughWrappers(t *testing.T) {
	eachWrapper(t, func(t *testing.T, wrap func(FS) FS) {
		mem, content := afterFailedSync(t, sectionBytes+3*pageSize+100)
		fsys := wrap(mem)
		f := reopen(t, fsys, "f")
		const from = 5*pageSize + 7 // the bytes before these are in the cache only, and must survive
		if !MayBeStale(f, from, 1) {
			t.Error("a stale page counts as written")
		}
		must(t, RewriteBytes(fsys, "f", f, []byte(content[from:]), from))
		writeAt(t, f, "a later append", int64(len(content)))
		must(t, f.Sync())
		if onDisk(t, mem) != content+"a later append" {
			t.Error("the disk lacks bytes")
		}
	})
}

func TestRewrite_ThroughAWrapperWithAHeader(t *testing.T) {
	// The header moves the end of the write into the second section.
	mem, content := afterFailedSync(t, sectionBytes+wrapfs.HeaderBytes/2)
	fsys := Guard(wrapfs.WithHeader(mem, "f"))
	must(t, RewriteBytes(fsys, "f", reopen(t, fsys, "f"), []byte(content[wrapfs.HeaderBytes:]), 0))
	if onDisk(t, mem) != content {
		t.Error("the disk lacks bytes")
	}
}

func TestRewrite_UnwrapDoesNotPromiseEqualPositions(t *testing.T) {
	for _, header := range []int64{100, pageSize} {
		mem, content := afterFailedSync(t, sectionBytes+int(header)/2)
		fsys := Guard(wrapfs.Unwrapping(mem, "f", header))
		must(t, RewriteBytes(fsys, "f", reopen(t, fsys, "f"), []byte(content[header:]), 0))
		if onDisk(t, mem) != content {
			t.Errorf("with a header of %d bytes, the disk lacks bytes", header)
		}
	}
}

func TestRewrite_EmptyFileGetsItsHeaderLate(t *testing.T) {
	mem := NewMem()
	fsys := wrapfs.Unwrapping(mem, "f", pageSize)
	f := create(t, fsys, "f")
	must(t, mem.SyncDir("."))
	must(t, RewriteBytes(fsys, "f", f, []byte("x"), 0))
	if got := onDisk(t, mem)[pageSize:]; got != "x" {
		t.Errorf("the disk has %q after the header", got)
	}
}

// failingStat returns an error from Stat.
type failingStat struct{ FS }

func (failingStat) Stat(name string) (fs.FileInfo, error) {
	return nil, &fs.PathError{Op: "stat", Path: name, Err: syscall.ENOMEM}
}

func TestRewrite_FailedSearchForTheFileIsAnError(t *testing.T) {
	mem, content := afterFailedSync(t, 3*pageSize)
	fsys := wrapfs.PlainFlags(mem)
	f := reopen(t, fsys, "f")
	if err := RewriteBytes(failingStat{fsys}, "f", f, []byte(content), 0); !errors.Is(err, syscall.ENOMEM) {
		t.Errorf("Rewrite returns %v, want ENOMEM", err)
	}
	must(t, RewriteBytes(fsys, "f", f, []byte(content), 0))
	if onDisk(t, mem) != content {
		t.Error("after the second attempt, the disk lacks bytes")
	}
}

// TestRewrite_WarnsWhereStalePagesStay checks that exactly the wrappers that lose bytes cause a warning.
func TestRewrite_WarnsWhereStalePagesStay(t *testing.T) {
	defer slog.SetDefault(slog.Default())
	check := func(t *testing.T, wrap func(FS) FS, header, warnings int) {
		var logged strings.Builder
		slog.SetDefault(slog.New(slog.NewTextHandler(&logged, nil)))
		warned.Store(false)
		mem, content := afterFailedSync(t, 3*pageSize)
		fsys := wrap(mem)
		for range 2 {
			must(t, RewriteBytes(fsys, "f", reopen(t, fsys, "f"), []byte(content[header:]), 0))
		}
		if got := strings.Count(logged.String(), "WARN"); got != warnings {
			t.Errorf("%d warnings, want %d: %s", got, warnings, &logged)
		}
		if lost := onDisk(t, mem) != content; lost != (warnings > 0) {
			t.Errorf("bytes are lost: %t", lost)
		}
	}
	eachWrapper(t, func(t *testing.T, wrap func(FS) FS) { check(t, wrap, 0, 0) })
	t.Run("misaligns", func(t *testing.T) {
		check(t, func(inner FS) FS { return wrapfs.Opaque(wrapfs.WithHeader(inner, "f")) }, wrapfs.HeaderBytes, 1)
	})
	t.Run("drops the flag", func(t *testing.T) {
		check(t, func(inner FS) FS { return wrapfs.Opaque(wrapfs.PlainFlags(inner)) }, 0, 1)
	})
	t.Run("refuses the flag", func(t *testing.T) {
		check(t, func(inner FS) FS { return refusingDirect{wrapfs.Opaque(inner), syscall.EINVAL} }, 0, 1)
	})
}

func TestDropStale_ThroughWrappers(t *testing.T) {
	eachWrapper(t, func(t *testing.T, wrap func(FS) FS) {
		mem, content := afterFailedSync(t, 4*pageSize)
		fsys := wrap(mem)
		f := reopen(t, fsys, "f")
		must(t, f.Sync())
		must(t, DropStale(fsys, "f", f))
		writeAt(t, f, "new", 2*pageSize)
		must(t, f.Sync())
		if got := onDisk(t, mem); got[:pageSize] != content[:pageSize] || got[2*pageSize:][:3] != "new" {
			t.Error("the disk lacks bytes")
		}
	})
}

func TestDropCache_ThroughWrappers(t *testing.T) {
	eachWrapper(t, func(t *testing.T, wrap func(FS) FS) {
		mem, _ := afterFailedSync(t, 4*pageSize)
		fsys := wrap(mem)
		f := reopen(t, fsys, "f")
		must(t, DropCache(fsys, "f", f))
		must(t, f.Sync())
		if contentOf(t, mem, "f") != onDisk(t, mem) {
			t.Error("reads show bytes that the disk does not have")
		}
	})
}

// TestRewrite_WhereSyncsDoNothing checks that a skipped sync is not taken for a failed one.
func TestRewrite_WhereSyncsDoNothing(t *testing.T) {
	eachWrapper(t, func(t *testing.T, wrap func(FS) FS) {
		eachFS(t, func(t *testing.T, inner FS, dir string) {
			fsys, name := wrap(wrapfs.Unsynced(inner)), dir+"/f"
			f := create(t, fsys, name)
			must(t, f.Allocate(2*sectionBytes))
			content := strings.Repeat("0123456789", 1000)
			must(t, RewriteBytes(fsys, name, f, []byte(content), 0))
			writeAt(t, f, content, sectionBytes)
			must(t, DropStale(fsys, name, f))
			if got := contentOf(t, inner, name); !strings.HasPrefix(got, content) || !strings.HasPrefix(got[sectionBytes:], content) {
				t.Error("the file has changed")
			}
		})
	})
}

// refusingDirect returns an error for direct opens.
type refusingDirect struct {
	FS
	err error
}

func (r refusingDirect) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	if IsDirect(flag) {
		return nil, &fs.PathError{Op: "open", Path: name, Err: r.err}
	}
	return r.FS.OpenFile(name, flag, perm)
}

// TestRewrite_UnknownFileWithoutDirectWrites checks that a passing error does not end the protection, and that
// a file system without direct writes can still recover.
func TestRewrite_UnknownFileWithoutDirectWrites(t *testing.T) {
	for refusal, want := range map[error]error{syscall.EMFILE: syscall.EMFILE, syscall.EINVAL: nil, errors.New("unknown flag"): nil} {
		fsys := refusingDirect{wrapfs.Opaque(NewMem()), refusal}
		if err := RewriteBytes(fsys, "f", create(t, fsys, "f"), []byte("x"), 0); !errors.Is(err, want) {
			t.Errorf("after %v, Rewrite returns %v, want %v", refusal, err, want)
		}
	}
}
