//go:build !portable

package vfs

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestCheckOrphan_SeesEveryOtherUser(t *testing.T) {
	for name, fsys := range map[string]FS{"machine": Machine(), "memory": NewMem()} {
		t.Run(name, func(t *testing.T) {
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			path := "f"
			if name == "machine" {
				path = filepath.Join(t.TempDir(), path)
			}
			must(WriteTemp(fsys, path, []byte("records")))
			f, err := fsys.OpenFile(path, os.O_RDWR, 0)
			must(err)
			defer f.Close()
			if errors.Is(CheckOrphan(f), errors.ErrUnsupported) {
				t.Skip("the temporary directory is not on a local disk")
			}
			check := func(state string, want error) {
				t.Helper()
				if err := CheckOrphan(f); !errors.Is(err, want) {
					t.Errorf("%s: got %v, want %v", state, err, want)
				}
			}
			reader, err := fsys.Open(path)
			must(err)
			must(Link(fsys, path, path+".backup"))
			must(fsys.Remove(path))
			check("linked", errNamed)
			must(fsys.Remove(path + ".backup"))
			check("open", ErrInUse)
			mapping, err := reader.Map(1, false)
			must(err)
			must(reader.Close())
			check("mapped", ErrInUse)
			must(mapping.Close())
			check("unused", nil)
		})
	}
}
