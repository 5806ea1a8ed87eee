package store

import (
	"errors"
	"fmt"
	"os"
	"reflect"
	"sync"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
)

// openMem opens a store in memory that ends with the test.
func openMem(t *testing.T, fs *oncelog.MemFS) *oncelog.Store {
	t.Helper()
	s, err := oncelog.Open("data", oncelog.Options{FS: fs})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close(t.Context()) }) // closed by some tests already
	return s
}

func TestTopic_ByNameAndID(t *testing.T) {
	s := openMem(t, oncelog.NewMemFS())
	if err := s.CreateTopic(t.Context(), "orders", oncelog.TopicConfig{Partitions: 3, Extra: "kept"}); err != nil {
		t.Fatal(err)
	}
	info, err := s.Topic("orders")
	if err != nil || len(info.Partitions) != 3 || info.Config.Extra != "kept" || info.ID == (oncelog.TopicID{}) {
		t.Fatalf("Topic = %+v, %v", info, err)
	}
	if name, err := s.TopicName(info.ID); name != "orders" || err != nil {
		t.Errorf("TopicName = %q, %v", name, err)
	}
	if err := s.DeleteTopic(t.Context(), "orders"); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Topic("orders"); !errors.Is(err, oncelog.ErrUnknownPartition) {
		t.Errorf("Topic after its deletion: %v", err)
	}
	if _, err := s.TopicName(info.ID); !errors.Is(err, oncelog.ErrUnknownPartition) {
		t.Errorf("TopicName after its deletion: %v", err)
	}
}

// TestChangeTopic_Concurrent: no change is lost, though each begins with what it reads.
func TestChangeTopic_Concurrent(t *testing.T) {
	s := openMem(t, oncelog.NewMemFS())
	if err := s.CreateTopic(t.Context(), "orders", oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete}); err != nil {
		t.Fatal(err)
	}
	const changes = 20
	var all sync.WaitGroup
	for range changes {
		all.Go(func() {
			err := s.ChangeTopic(t.Context(), "orders", func(c *oncelog.TopicConfig) error {
				c.RetentionAge += time.Hour
				return nil
			})
			if err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	info, err := s.Topic("orders")
	if err != nil || info.Config.RetentionAge != changes*time.Hour {
		t.Errorf("retention is %v after %d changes by an hour, %v", info.Config.RetentionAge, changes, err)
	}
	refused := fmt.Errorf("no")
	if err := s.ChangeTopic(t.Context(), "orders", func(*oncelog.TopicConfig) error { return refused }); !errors.Is(err, refused) {
		t.Errorf("ChangeTopic = %v, want the error of the function", err)
	}
}

func TestProperty_AfterRestart(t *testing.T) {
	fs := oncelog.NewMemFS()
	s := openMem(t, fs)
	if got, err := s.Property("cluster"); got != "" || err != nil {
		t.Fatalf("Property of a new store = %q, %v", got, err)
	}
	for name, value := range map[string]string{"cluster": "a", "removed": "b"} {
		if err := s.SetProperty(t.Context(), name, value); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.SetProperty(t.Context(), "removed", ""); err != nil {
		t.Fatal(err)
	}
	if s.Dir() != "data" {
		t.Errorf("Dir = %q in memory, want the path that Open got", s.Dir())
	}
	s = openMem(t, fs.KillClone())
	for name, want := range map[string]string{"cluster": "a", "removed": ""} {
		if got, err := s.Property(name); got != want || err != nil {
			t.Errorf("Property(%q) after a crash = %q, %v, want %q", name, got, err, want)
		}
	}
}

// TestProperty_OfKafka: the identity of a Kafka node is in its meta.properties.
// TestProperty_OfKafka reads a file that an editor on Windows saved.
func TestProperty_OfKafka(t *testing.T) {
	fs := oncelog.NewMemFS()
	if err := fs.Mkdir("data", 0o755); err != nil {
		t.Fatal(err)
	}
	f, err := fs.OpenFile("data/meta.properties", os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt([]byte("\ufeffcluster.id=5L6g3nShT-eMCtK--X86sw \r\nversion=1\r\nnode.id=1\r\n"), 0); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	if got, err := openMem(t, fs).Property("cluster.id"); got != "5L6g3nShT-eMCtK--X86sw" || err != nil {
		t.Errorf("Property = %q, %v", got, err)
	}
}

func TestEnsureTopic(t *testing.T) {
	ctx, mem := t.Context(), oncelog.NewMemFS()
	s := newStore(t, 1, oncelog.Options{FS: mem, Durability: oncelog.DurabilityOS})
	var callers sync.WaitGroup
	for range 8 {
		callers.Go(func() {
			if err := s.EnsureTopic(ctx, "new", oncelog.TopicConfig{Partitions: 2}); err != nil {
				t.Error(err)
			}
		})
	}
	callers.Wait()
	check(s.Transact(ctx, sending("kept", 0)))
	before := s.Topics()
	check(s.EnsureTopic(ctx, "t", oncelog.TopicConfig{Partitions: 5, Cleanup: oncelog.CleanupCompact, Durability: oncelog.DurabilityFsync}))
	if after := s.Topics(); !reflect.DeepEqual(after, before) || must(s.Topic("new")).Total != 2 {
		t.Errorf("the topics were %+v, and are %+v", before, after)
	}
	wantRefusal(t, s.EnsureTopic(ctx, "no name", oncelog.TopicConfig{}), oncelog.ErrInvalidTopicName)
	check(s.Close(ctx))
	wantRefusal(t, s.EnsureTopic(ctx, "t", oncelog.TopicConfig{}), oncelog.ErrClosed)

	s = must(oncelog.Open(s.Dir(), oncelog.Options{FS: mem, ReadOnly: true}))
	check(s.EnsureTopic(ctx, "t", oncelog.TopicConfig{}))
	wantRefusal(t, s.EnsureTopic(ctx, "other", oncelog.TopicConfig{}), oncelog.ErrReadOnly)
	wantValues(t, s, "kept")
	check(s.Close(ctx))
	wantRefusal(t, s.EnsureTopic(ctx, "t", oncelog.TopicConfig{}), oncelog.ErrClosed)
}
