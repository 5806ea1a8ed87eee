package tier

import (
	"io/fs"
	"path/filepath"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log/bucket"
)

// busyFS calls listed after it has read the names of the claims.
type busyFS struct {
	vfs.FS
	listed func()
}

func (f *busyFS) ReadDir(name string) ([]fs.DirEntry, error) {
	entries, err := f.FS.ReadDir(name)
	if filepath.Base(name)+"/" == claimsPrefix {
		f.listed()
	}
	return entries, err
}

// A running store replaces its claim every minute, so that can happen during any listing of another store.
func TestForget_ClaimIsReplacedDuringAListing(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Error(err)
		}
	}
	for at, listings := 1, 1; at <= listings; at++ {
		ctx, fsys := t.Context(), &busyFS{FS: vfs.Machine()}
		b, err := bucket.NewDir(fsys, t.TempDir())
		check(err)
		original, trial := Claim{Family: 1, History: 2, Token: 7}, Identity{Family: 1, History: 3}
		segment := Name{History: original.History, Next: 10, Random: 1}.String() + ".log"
		check(original.Put(ctx, b, nil))
		check(b.Put(ctx, segment, strings.NewReader("only copy"), 9))
		check(Adopt(ctx, b, trial, []Hold{{History: original.History, All: true}}))
		listings, fsys.listed = 0, func() {
			if listings++; listings == at {
				next := original
				next.Progress++
				check(next.Put(ctx, b, nil))
				check(b.Delete(ctx, original.Name()))
			}
		}
		check(Forget(ctx, b, trial.History))
		if _, _, err := b.Get(ctx, segment, 0, nil); err != nil {
			t.Errorf("with a new claim during listing %d, the original has lost its segment: %v", at, err)
		}
	}
}
