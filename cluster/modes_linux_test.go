package cluster_test

import (
	"bytes"
	"context"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/log/bucket"
)

const secretValue = "a secret value"

func secretBatch() batch.Batch {
	var w batch.Builder
	w.Reset(nil, batch.BuilderOptions{})
	w.Add(1, nil, []byte(secretValue))
	return must(w.Finish())
}

// exposedSecrets returns the files below a directory in which other users can read secretValue. It fails if no file
// has that value.
func exposedSecrets(t *testing.T, dir string) (exposed []string) {
	t.Helper()
	found, reachable := false, map[string]bool{filepath.Dir(dir): true}
	check(filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		check(err)
		reachable[path] = reachable[filepath.Dir(path)] && !vfs.IsClosed(must(e.Info()).Mode())
		if !e.IsDir() && bytes.Contains(must(os.ReadFile(path)), []byte(secretValue)) {
			found = true
			if reachable[path] {
				exposed = append(exposed, path)
			}
		}
		return nil
	}))
	if !found {
		t.Errorf("%s has no records", dir)
	}
	return exposed
}

// foreignDir is a file system on which a directory has another owner, so that its mode stays.
type foreignDir struct {
	vfs.Wrapper
	dir string
}

func (f foreignDir) Chmod(name string, mode fs.FileMode) error {
	if name == f.dir {
		return &fs.PathError{Op: "chmod", Path: name, Err: syscall.EPERM}
	}
	return f.Wrapper.Chmod(name, mode)
}

func makeDirWithMode(dir string, mode fs.FileMode) {
	check(os.Mkdir(dir, 0o700))
	check(os.Chmod(dir, mode))
}

// storeWithSecret opens a store, and appends secretValue to a new topic.
func storeWithSecret(t *testing.T, dir, topic string, o oncelog.Options) *oncelog.Store {
	s := must(oncelog.Open(dir, o))
	appendSecret(t, s, topic)
	return s
}

func appendSecret(t *testing.T, s *oncelog.Store, topic string) {
	check(s.CreateTopic(t.Context(), topic, oncelog.TopicConfig{}))
	p := must(s.Find(oncelog.TopicPartition{Topic: topic}))
	must(p.Append(t.Context(), secretBatch(), oncelog.AppendOptions{}))
}

// openStoreDir returns the directory of a store that other users can read, as earlier releases have created it.
func openStoreDir(t *testing.T) string {
	dir := filepath.Join(t.TempDir(), "old")
	check(storeWithSecret(t, dir, "a", oncelog.Options{}).Close(t.Context()))
	check(os.Chmod(dir, 0o755))
	return dir
}

func TestNewDirectory_ClosedToOthers(t *testing.T) {
	sample.Slow(t)
	defer syscall.Umask(syscall.Umask(0o022))
	writers := map[string]func(t *testing.T, dir string, fsys vfs.FS){
		"store": func(t *testing.T, dir string, fsys vfs.FS) {
			check(must(oncelog.Open(dir, oncelog.Options{FS: fsys})).Close(t.Context()))
			s := storeWithSecret(t, dir, "a", oncelog.Options{FS: fsys})
			if exposed := exposedSecrets(t, dir); len(exposed) > 0 { // The journal has records only now.
				t.Errorf("other users can read %q while the store is open", exposed)
			}
			check(s.Close(t.Context()))
		},
		"log": func(t *testing.T, dir string, fsys vfs.FS) {
			l := must(log.Open(dir, log.Options{FS: fsys}))
			must(l.Append(t.Context(), secretBatch(), log.AppendOptions{}))
			must(l.Close(t.Context()))
		},
		"node": func(t *testing.T, dir string, fsys vfs.FS) {
			l := must(net.Listen("tcp", "127.0.0.1:0"))
			n := must(cluster.Open(dir, cluster.Options{Node: 1, Peers: map[int32]string{1: l.Addr().String()}, Listener: l, Store: oncelog.Options{FS: fsys}}))
			check(n.Lead(t.Context(), func(_ context.Context, s *oncelog.Store) error {
				appendSecret(t, s, "a")
				return nil
			}))
			check(n.Close(t.Context()))
		},
		"backup of an open store": func(t *testing.T, dir string, fsys vfs.FS) {
			s := must(oncelog.Open(openStoreDir(t), oncelog.Options{FS: fsys}))
			check(s.Snapshot(t.Context(), dir))
			check(s.Close(t.Context()))
		},
		"restore": func(t *testing.T, dir string, fsys vfs.FS) {
			bucketDir := filepath.Join(t.TempDir(), "bucket")
			makeDirWithMode(bucketDir, 0o755)
			b := must(bucket.NewDir(nil, bucketDir))
			s := storeWithSecret(t, t.TempDir(), "a", oncelog.Options{Tier: oncelog.TierOptions{Bucket: b}})
			check(s.SyncTier(t.Context()))
			check(s.Close(t.Context()))
			if exposed := exposedSecrets(t, bucketDir); len(exposed) > 0 {
				t.Errorf("other users can read %q", exposed)
			}
			must(oncelog.Restore(t.Context(), b, dir, oncelog.RestoreOptions{FS: fsys}))
		},
	}
	for _, place := range []struct {
		name         string
		before, want fs.FileMode // of the directory; 0: it does not exist
		entry        string
		isForeign    bool
	}{
		{name: "missing", want: 0o700},
		{name: "empty", before: 0o775, want: 0o770},
		{name: "volume", before: 0o755, want: 0o750, entry: "lost+found"},
		{name: "with other files", before: 0o755, want: 0o755, entry: "config"},
		{name: "shared by all", before: 0o777 | fs.ModeSticky, want: 0o777},
		{name: "of another owner", before: 0o777, want: 0o777, isForeign: true},
	} {
		for name, write := range writers {
			isBackup := name == "backup of an open store"
			if isBackup && place.entry == "config" {
				continue // It needs an empty directory.
			}
			t.Run(place.name+"/"+name, func(t *testing.T) {
				dir, fsys := filepath.Join(t.TempDir(), "data"), vfs.Machine()
				if place.before != 0 {
					makeDirWithMode(dir, place.before)
				}
				if place.entry != "" {
					check(os.Mkdir(filepath.Join(dir, place.entry), 0o755))
				}
				if place.isForeign {
					fsys = foreignDir{vfs.Wrapper{FS: fsys}, dir}
				}
				write(t, dir, fsys)
				if exposed := exposedSecrets(t, dir); len(exposed) > 0 {
					t.Errorf("other users can read %q", exposed)
				}
				want := place.want
				if isBackup && place.before == 0 {
					want = 0o750 // The group of the store may read it.
				}
				if got := must(os.Stat(dir)).Mode().Perm(); got != want {
					t.Errorf("the directory has the mode %v, want %v", got, want)
				}
			})
		}
	}
}

func TestNewDirectory_InSharedParent(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0o022))
	for parentMode, want := range map[fs.FileMode]fs.FileMode{0o775: 0o770, 0o750 | fs.ModeSetgid: 0o750, 0o777 | fs.ModeSticky: 0o700} {
		parent := filepath.Join(t.TempDir(), "parent")
		makeDirWithMode(parent, parentMode)
		dir := filepath.Join(parent, "data")
		check(must(oncelog.Open(dir, oncelog.Options{})).Close(t.Context()))
		if got := must(os.Stat(dir)).Mode().Perm(); got != want {
			t.Errorf("in a parent with the mode %v, the store has %v, want %v", parentMode, got, want)
		}
	}
}

func TestExistingDirectory_KeepsModes(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0o022))
	dir := openStoreDir(t)
	check(storeWithSecret(t, dir, "b", oncelog.Options{}).Close(t.Context()))
	if exposed := exposedSecrets(t, dir); len(exposed) < 2 {
		t.Errorf("other users can read %q, want the old and the new topic", exposed)
	}

	dir = filepath.Join(t.TempDir(), "log")
	for range 2 {
		l := must(log.Open(dir, log.Options{}))
		must(l.Append(t.Context(), secretBatch(), log.AppendOptions{}))
		must(l.Close(t.Context()))
		if len(exposedSecrets(t, dir)) > 0 {
			return
		}
		check(os.Chmod(dir, 0o755))
	}
	t.Error("Open has closed an existing log")
}
