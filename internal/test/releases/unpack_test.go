package releases

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/hex"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/vfs"
)

// eachStore runs test on copies of the stores whose names match, with options that open each soon
// after it was written. A killed one is also opened after a restart of the machine.
func eachStore(t *testing.T, pattern string, test func(t *testing.T, dir string, o oncelog.Options)) {
	archives, err := filepath.Glob("../../../testdata/releases/" + pattern + ".tar.gz")
	if err != nil || len(archives) == 0 {
		t.Fatalf("no store is named %s: %v", pattern, err)
	}
	for _, archive := range archives {
		name := strings.TrimSuffix(filepath.Base(archive), ".tar.gz")
		boots := []string{"same-boot"}
		if strings.HasSuffix(name, "killed") {
			boots = append(boots, "other-boot")
		}
		for _, boot := range boots {
			t.Run(name+"/"+boot, func(t *testing.T) {
				dir := unpack(t, archive)
				written := time.UnixMilli(must(strconv.ParseInt(textOf(dir, "time"), 10, 64)))
				fsys := bootFS{FS: vfs.Machine(), boot: [16]byte(must(hex.DecodeString(textOf(dir, "boot"))))}
				if boot == "other-boot" {
					fsys.boot[0]++
				}
				test(t, filepath.Join(dir, "data"), oncelog.Options{FS: fsys, Now: func() time.Time { return written }})
			})
		}
	}
}

// bootFS is the file system of the machine in a given boot.
type bootFS struct {
	vfs.FS
	boot [16]byte
}

func (f bootFS) Place(string) (vfs.Place, error) { return vfs.Place{Boot: f.boot}, nil }

func unpack(t *testing.T, archive string) string {
	dir := t.TempDir()
	r := tar.NewReader(must(gzip.NewReader(bytes.NewReader(must(os.ReadFile(archive))))))
	for {
		h, err := r.Next()
		if err == io.EOF {
			return dir
		}
		check(err)
		if name := filepath.Join(dir, h.Name); h.Typeflag == tar.TypeDir {
			check(os.Mkdir(name, h.FileInfo().Mode()))
		} else {
			file := must(os.OpenFile(name, os.O_WRONLY|os.O_CREATE, h.FileInfo().Mode()))
			must(io.Copy(file, r))
			check(file.Close())
		}
	}
}

func textOf(dir, name string) string {
	return strings.TrimSpace(string(must(os.ReadFile(filepath.Join(dir, name)))))
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
