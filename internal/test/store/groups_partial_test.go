package store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/statetopic"
)

// makeEmptyLog creates the directory of a partition as Kafka does.
func makeEmptyLog(t *testing.T, fsys oncelog.FS, dir string) {
	t.Helper()
	if err := fsys.Mkdir(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	writeText(t, fsys, dir+"/00000000000000000000.log", "")
}

func writeText(t *testing.T, fsys oncelog.FS, name, text string) {
	t.Helper()
	f, err := fsys.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o644)
	if err == nil {
		_, err = f.WriteAt([]byte(text), 0)
		err = errors.Join(err, f.Sync(), f.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
}

// kafkaOffsets creates a log directory of a Kafka node with a topic "t" and some partitions of
// __consumer_offsets, in which groups g-0 to g-39 have committed offset 7.
func kafkaOffsets(t *testing.T, partitions int) oncelog.FS {
	t.Helper()
	mem := oncelog.NewMemFS()
	if err := mem.Mkdir("data", 0o755); err != nil {
		t.Fatal(err)
	}
	writeText(t, mem, "data/meta.properties", "version=1\nnode.id=1\ncluster.id=MkU3OEVBNTcwNTJENDM2Qk\n")
	for i := range partitions {
		makeEmptyLog(t, mem, offsetsDir(i))
	}
	writeClusterMetadata(t, mem, "data", nil)
	s := newStore(t, 1, oncelog.Options{FS: mem})
	for i := range 40 {
		if err := s.Groups().Commit(t.Context(), fmt.Sprint("g-", i), []oncelog.OffsetCommit{oncelog.OffsetOf(partition(0), 7)}, oncelog.CommitOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	removeAll(t, mem, "data/__cluster_metadata-0")
	return mem
}

func removeAll(t *testing.T, fsys oncelog.FS, name string) {
	t.Helper()
	entries, err := fsys.ReadDir(name)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if err := fsys.Remove(name + "/" + e.Name()); err != nil {
			t.Fatal(err)
		}
	}
	if err := fsys.Remove(name); err != nil {
		t.Fatal(err)
	}
}

// offsetsDir returns the directory of a partition of __consumer_offsets.
func offsetsDir(n int) string { return fmt.Sprint("data/", topic.ConsumerOffsets, "-", n) }

// Operations for a group whose partition of __consumer_offsets is absent must fail, and those
// for other groups must work. The partition is that of Kafka's hash of "g-N" over 50
// partitions.
func TestGroups_PartitionAbsent(t *testing.T) {
	for name, here := range map[string]func(int) bool{
		"every second":           func(n int) bool { return n%2 == 0 },
		"without the last":       func(n int) bool { return n < 49 },
		"the first half":         func(n int) bool { return n < 25 },
		"none of the partitions": func(int) bool { return false },
	} {
		for _, manifest := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s, manifest %v", name, manifest), func(t *testing.T) {
				mem := kafkaOffsets(t, 50)
				for i := range 50 {
					if !here(i) {
						removeAll(t, mem, offsetsDir(i))
					}
				}
				if !manifest {
					if err := mem.Remove("data/oncelog.manifest"); err != nil {
						t.Fatal(err)
					}
				}
				s, err := oncelog.Open("data", oncelog.Options{FS: mem})
				if err != nil {
					t.Fatal(err)
				}
				defer s.Close(context.Background())
				for i := range 40 {
					group := fmt.Sprint("g-", i)
					if here(statetopic.PartitionOf(group, 50)) {
						checkServed(t, s, group)
					} else {
						checkRefused(t, s, group)
					}
				}
				if list, err := s.Groups().List(t.Context()); !errors.Is(err, oncelog.ErrStateUnavailable) {
					t.Errorf("List: %d groups, %v", len(list), err)
				}
			})
		}
	}
}

func checkServed(t *testing.T, s *oncelog.Store, group string) {
	t.Helper()
	tp := oncelog.TopicPartition{Topic: "t"}
	wantCommitted(t, s, group, tp, 7)
	if d, err := s.Groups().Describe(t.Context(), group); err != nil || len(d.Committed) != 1 {
		t.Errorf("Describe %s: %v, %v", group, d, err)
	}
}

func checkRefused(t *testing.T, s *oncelog.Store, group string) {
	t.Helper()
	ctx, g, tp := t.Context(), s.Groups(), oncelog.TopicPartition{Topic: "t"}
	_, fetch := g.Fetch(ctx, nil, group, []oncelog.TopicPartition{tp}, false)
	_, fetchAll := g.FetchAll(ctx, nil, group, true)
	_, describe := g.Describe(ctx, group)
	_, deleteOffsets := g.DeleteOffsets(ctx, group, []oncelog.TopicPartition{tp})
	_, reader := s.NewReader(oncelog.ReaderOptions{Topic: "t", Group: group})
	for what, err := range map[string]error{
		"Fetch": fetch, "FetchAll": fetchAll, "Describe": describe, "DeleteOffsets": deleteOffsets, "NewReader": reader,
		"Delete": g.Delete(ctx, group),
		"Commit": g.Commit(ctx, group, []oncelog.OffsetCommit{oncelog.OffsetOf(tp, 1)}, oncelog.CommitOptions{}),
		"CommitTransactional": g.CommitTransactional(ctx, oncelog.TransactionalCommit{
			Group: group, TransactionalID: "id", Producer: batch.Producer{ID: 1}, Offsets: []oncelog.OffsetCommit{oncelog.OffsetOf(tp, 1)},
		}),
	} {
		state, ok := errors.AsType[*oncelog.StateError](err)
		if !ok || !errors.Is(err, oncelog.ErrStateUnavailable) || state.Topic != topic.ConsumerOffsets || !strings.Contains(err.Error(), " directory that ha") {
			t.Errorf("%s of %s: %v", what, group, err)
		}
	}
}

// lockedFS is a file system with one directory that cannot be read.
type lockedFS struct {
	oncelog.FS
	dir string
}

func (f *lockedFS) ReadDir(name string) ([]fs.DirEntry, error) {
	if f.dir != "" && strings.HasPrefix(name, f.dir) {
		return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrPermission}
	}
	return f.FS.ReadDir(name)
}

// A partition that is temporarily unreadable still counts: groups keep their partitions
// meanwhile and afterwards.
func TestGroups_PartitionUnreadable(t *testing.T) {
	mem := &lockedFS{FS: kafkaOffsets(t, 50), dir: offsetsDir(49)}
	if err := mem.Remove("data/oncelog.manifest"); err != nil {
		t.Fatal(err)
	}
	refused := 0
	for _, mem.dir = range []string{offsetsDir(49), ""} {
		s, err := oncelog.Open("data", oncelog.Options{FS: mem})
		if err != nil {
			t.Fatal(err)
		}
		for i := range 40 {
			group := fmt.Sprint("g-", i)
			if mem.dir == "" || statetopic.PartitionOf(group, 50) != 49 {
				checkServed(t, s, group)
				continue
			}
			refused++
			if _, err := s.Groups().FetchAll(t.Context(), nil, group, false); !errors.Is(err, oncelog.ErrStateUnavailable) || !errors.Is(err, fs.ErrPermission) {
				t.Errorf("%s: %v", group, err)
			}
		}
		if err := s.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if refused == 0 {
		t.Error("no group belongs to the partition")
	}
}

// A directory of a Kafka node without __consumer_offsets may be one of several. If the cluster
// never had groups, the user creates the topic.
func TestGroups_TopicMadeByOwner(t *testing.T) {
	mem := kafkaOffsets(t, 50)
	for i := range 50 {
		removeAll(t, mem, offsetsDir(i))
	}
	s, err := oncelog.Open("data", oncelog.Options{FS: mem})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close(context.Background())
	checkRefused(t, s, "g-1")
	if err := s.CreateTopic(t.Context(), topic.ConsumerOffsets, oncelog.TopicConfig{}); err != nil {
		t.Fatal(err)
	}
	wantCommitted(t, s, "g-1", partition(0), -1)
	if err := s.Groups().Commit(t.Context(), "g-1", []oncelog.OffsetCommit{oncelog.OffsetOf(partition(0), 3)}, oncelog.CommitOptions{}); err != nil {
		t.Fatal(err)
	}
	wantCommitted(t, s, "g-1", partition(0), 3)
}

// Kafka does not know the state topics that were created here, and sets them aside. The user
// creates them again.
func TestStateTopics_SetAsideByKafka(t *testing.T) {
	mem := oncelog.NewMemFS()
	use := func(s *oncelog.Store) error {
		p, err := s.NewProducer(t.Context(), oncelog.ProducerOptions{TransactionalID: "id"})
		if err == nil {
			err = p.Close(t.Context())
		}
		return errors.Join(err, s.Groups().Commit(t.Context(), "g", []oncelog.OffsetCommit{oncelog.OffsetOf(partition(0), 0)}, oncelog.CommitOptions{}))
	}
	s := newStore(t, 1, oncelog.Options{FS: mem})
	if err := errors.Join(use(s), s.Close(t.Context())); err != nil {
		t.Fatal(err)
	}
	topics := []string{topic.ConsumerOffsets, topic.TransactionState}
	for _, name := range topics {
		if err := mem.Rename("data/"+name+"-0", "data/"+name+"-0.dda19b666a0b4aa488c615946daae4dd-stray"); err != nil {
			t.Fatal(err)
		}
	}
	for restart := range 2 {
		s, err := oncelog.Open("data", oncelog.Options{FS: mem})
		if err != nil {
			t.Fatal(err)
		}
		if restart == 0 {
			if err := use(s); !errors.Is(err, oncelog.ErrStateUnavailable) || strings.Count(err.Error(), "with Store.CreateTopic") != 2 {
				t.Errorf("set aside: %v", err)
			}
			for _, name := range topics {
				if err := s.CreateTopic(t.Context(), name, oncelog.TopicConfig{}); err != nil {
					t.Fatal(err)
				}
			}
		}
		if err := errors.Join(use(s), s.Close(t.Context())); err != nil {
			t.Errorf("made again: %v", err)
		}
	}
}

// The last partition was absent when groups committed, and the metadata too old to list it, so
// their offsets went to the partitions for a topic with two. When it is restored, they must be
// found, and replace its older offsets.
func TestGroups_CommittedByWrongNumber(t *testing.T) {
	mem := kafkaOffsets(t, 3)
	for _, name := range []string{"oncelog.manifest", "recovery-point-offset-checkpoint", "replication-offset-checkpoint"} {
		if err := mem.Remove("data/" + name); err != nil {
			t.Fatal(err)
		}
	}
	away := offsetsDir(2)
	if err := mem.Rename(away, "data/away"); err != nil {
		t.Fatal(err)
	}
	for i := range 2 { // without other evidence for the number of partitions
		removeAll(t, mem, offsetsDir(i))
		makeEmptyLog(t, mem, offsetsDir(i))
	}
	for _, offset := range []int64{8, 9} {
		writeClusterMetadata(t, mem, "data", nil)
		s, err := oncelog.Open("data", oncelog.Options{FS: mem})
		if err != nil {
			t.Fatal(err)
		}
		for i := range 40 {
			group := fmt.Sprint("g-", i)
			if offset == 9 {
				wantCommitted(t, s, group, partition(0), 8)
			}
			if err := s.Groups().Commit(t.Context(), group, []oncelog.OffsetCommit{oncelog.OffsetOf(partition(0), offset)}, oncelog.CommitOptions{}); err != nil {
				t.Fatal(err)
			}
		}
		if err := s.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		if offset == 8 {
			if err := mem.Rename("data/away", away); err != nil {
				t.Fatal(err)
			}
		}
	}
	s, err := oncelog.Open("data", oncelog.Options{FS: mem})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close(context.Background())
	groups, err := s.Groups().List(t.Context())
	if err != nil || len(groups) != 40 {
		t.Errorf("%d groups, %v, want each of 40 once", len(groups), err)
	}
	for i := range 40 {
		wantCommitted(t, s, fmt.Sprint("g-", i), partition(0), 9)
	}
}

// A damaged partition of __consumer_offsets returns an error for all its groups, because the
// newest offset of any group may be lost.
func TestGroups_PartitionDamaged(t *testing.T) {
	mem := kafkaOffsets(t, 50)
	name := offsetsDir(statetopic.PartitionOf("g-1", 50)) + "/00000000000000000000.log"
	f, err := mem.OpenFile(name, os.O_RDWR, 0o644)
	if err == nil {
		_, err = f.WriteAt([]byte{0xff}, 70)
		err = errors.Join(err, f.Sync(), f.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
	if err := mem.Remove("data/.kafka_cleanshutdown"); err != nil { // so that the logs are checked
		t.Fatal(err)
	}
	s, err := oncelog.Open("data", oncelog.Options{FS: mem})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close(context.Background())
	_, err = s.Groups().FetchAll(t.Context(), nil, "g-1", false)
	if !errors.Is(err, oncelog.ErrStateUnavailable) {
		t.Errorf("got %v, want ErrStateUnavailable", err)
	}
	_, err = s.Groups().List(t.Context())
	if !errors.Is(err, oncelog.ErrStateUnavailable) {
		t.Errorf("List: %v, want ErrStateUnavailable", err)
	}
}
