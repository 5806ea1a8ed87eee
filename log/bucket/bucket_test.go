package bucket_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/tier/membucket"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log/bucket"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newDir(t *testing.T, fsys storage.FS, dir string) *bucket.Dir {
	t.Helper()
	d, err := bucket.NewDir(fsys, dir)
	must(t, err)
	return d
}

func put(ctx context.Context, b bucket.Bucket, name, content string) error {
	return b.Put(ctx, name, strings.NewReader(content), int64(len(content)))
}

func names(t *testing.T, b bucket.Bucket, prefix string) (list []string) {
	t.Helper()
	must(t, bucket.Walk(t.Context(), b, prefix, func(o bucket.Object) error {
		list = append(list, o.Name)
		return nil
	}))
	return list
}

// TestBuckets_Model compares random calls with a map. The names sort differently as paths and as bytes.
func TestBuckets_Model(t *testing.T) {
	memory := membucket.New()
	memory.SetPageSize(2)
	all := []string{"a-1", "a.b", "a/b/c", "a/b/d", "a/b0", "a/c", "a0", "b/x", "z"}
	for _, b := range []bucket.Bucket{memory, newDir(t, vfs.NewMem(), "."), newDir(t, nil, t.TempDir())} {
		r, model := rand.New(rand.NewPCG(1, 2)), map[string]string{}
		for range 200 {
			name := all[r.IntN(len(all))]
			switch r.IntN(6) {
			case 0:
				model[name] = "0123456789"[r.IntN(11):]
				must(t, put(t.Context(), b, name, model[name]))
			case 1:
				delete(model, name)
				must(t, b.Delete(t.Context(), name))
			case 2, 3:
				pos, dst := r.IntN(12), make([]byte, r.IntN(12))
				n, size, err := b.Get(t.Context(), name, int64(pos), dst)
				content, exists := model[name]
				want := content[min(pos, len(content)):min(pos+len(dst), len(content))]
				if exists && err != nil || !exists && !errors.Is(err, bucket.ErrNotFound) || string(dst[:n]) != want || size != int64(len(content)) {
					t.Fatalf("%v: %s has %q at %d of %d bytes (%v), want %q of %d", b, name, dst[:n], pos, size, err, want, len(content))
				}
			default:
				prefix := name[:r.IntN(len(name)+1)]
				want := slices.DeleteFunc(slices.Sorted(maps.Keys(model)), func(n string) bool { return !strings.HasPrefix(n, prefix) })
				if got := names(t, b, prefix); !slices.Equal(got, want) {
					t.Fatalf("%v lists %q for %q, want %q", b, got, prefix, want)
				}
			}
		}
		if err := b.Put(t.Context(), "short", strings.NewReader("abc"), 4); err == nil || len(names(t, b, "short")) > 0 {
			t.Errorf("%v has stored content that was too short: %v", b, err)
		}
	}
}

func TestCheckName_Refused(t *testing.T) {
	d := newDir(t, vfs.NewMem(), ".")
	for _, name := range []string{"", "/a", "a/", "a//b", "../a", "a/../b", ".a", `a\b`, "a b", "ä", strings.Repeat("a", 201), strings.Repeat("a/", 400) + "a"} {
		_, _, got := d.Get(t.Context(), name, 0, nil)
		for _, err := range []error{got, put(t.Context(), d, name, "x"), d.Delete(t.Context(), name)} {
			if !errors.Is(err, bucket.ErrInvalidName) {
				t.Errorf("%q: got %v", name, err)
			}
		}
	}
}

func TestDir_Pages(t *testing.T) {
	d := newDir(t, vfs.NewMem(), ".")
	var want []string
	for i := range 2000 {
		want = append(want, fmt.Sprintf("%d/%04d", i/700, i))
		must(t, put(t.Context(), d, want[i], ""))
	}
	if page, next, err := d.List(t.Context(), "", ""); len(page) != 1000 || next == "" || err != nil {
		t.Errorf("the first page has %d objects, and the next is %q: %v", len(page), next, err)
	}
	if got := names(t, d, ""); !slices.Equal(got, want) {
		t.Errorf("the listing has %d names, want %d", len(got), len(want))
	}
}

func TestDir_PutSurvivesPowerLoss(t *testing.T) {
	disk, content := vfs.NewMem(), strings.Repeat("0123456", 400_000)
	must(t, put(t.Context(), newDir(t, disk, "."), "a/b/c", content))
	got := make([]byte, len(content)+1)
	n, _, err := newDir(t, disk.CrashClone(storage.CrashOptions{}), ".").Get(t.Context(), "a/b/c", 0, got)
	if err != nil || string(got[:n]) != content {
		t.Errorf("got %d of %d bytes: %v", n, len(content), err)
	}
}

// TestDir_Unmounted: a directory that has vanished is no empty bucket, and Put does not create it again.
func TestDir_Unmounted(t *testing.T) {
	root := t.TempDir()
	must(t, os.Remove(root))
	d := newDir(t, nil, root)
	_, _, got := d.Get(t.Context(), "a/b", 0, nil)
	_, _, listed := d.List(t.Context(), "", "")
	for i, err := range []error{got, listed, put(t.Context(), d, "a/b", "x"), d.Delete(t.Context(), "a/b")} {
		if !errors.Is(err, bucket.ErrNoBucket) || errors.Is(err, bucket.ErrNotFound) {
			t.Errorf("call %d: got %v", i, err)
		}
	}
}

func TestDir_Files(t *testing.T) {
	root := t.TempDir()
	d := newDir(t, nil, root)
	must(t, put(t.Context(), d, "a/b", "secret"))
	if info, err := os.Stat(filepath.Join(root, "a", "b")); err != nil || !vfs.IsPrivate(info.Mode()) {
		t.Errorf("other users can read an object: %v, %v", info, err)
	}
	old, recent := filepath.Join(root, "a", ".put-old"), filepath.Join(root, "a", ".put-recent")
	must(t, errors.Join(os.WriteFile(old, nil, 0o600), os.WriteFile(recent, nil, 0o600), os.Chtimes(old, time.Time{}, time.Now().Add(-25*time.Hour))))
	if got := names(t, d, ""); !slices.Equal(got, []string{"a/b"}) {
		t.Errorf("the listing has %q", got)
	}
	if _, err := os.Stat(old); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the file that a crash has left is still there: %v", err)
	}
	must(t, errors.Join(os.Remove(recent), d.Delete(t.Context(), "a/b")))
	if entries, err := os.ReadDir(root); len(entries) > 0 || err != nil {
		t.Errorf("the empty bucket has %v: %v", entries, err)
	}
}

// TestDir_PutBesideDelete: a Delete that removes an empty folder does not fail a Put into it.
func TestDir_PutBesideDelete(t *testing.T) {
	d := newDir(t, vfs.NewMem(), ".")
	var writers sync.WaitGroup
	for _, name := range []string{"a/b/1", "a/b/2"} {
		writers.Go(func() {
			for range 200 {
				if err := errors.Join(put(t.Context(), d, name, "x"), d.Delete(t.Context(), name)); err != nil {
					t.Error(err)
				}
			}
		})
	}
	writers.Wait()
}

// stuckFS blocks Open until its channel is closed.
type stuckFS struct {
	storage.FS
	until chan struct{}
}

func (s stuckFS) Open(name string) (storage.File, error) {
	<-s.until
	return s.FS.Open(name)
}

func TestDir_HangingFileSystem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := stuckFS{vfs.NewMem(), make(chan struct{})}
		d, dst := newDir(t, disk, "."), make([]byte, 3)
		must(t, put(t.Context(), d, "a", "abc"))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, _, err := d.Get(ctx, "a", 0, dst); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v", err)
		}
		close(disk.until)
		if synctest.Wait(); !bytes.Equal(dst, make([]byte, 3)) {
			t.Errorf("Get has written %q after it returned", dst)
		}
	})
}
