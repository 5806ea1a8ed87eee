package catalog

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/vfs"
)

// TestOpen_WorkingDirectoryChanges checks that the store stays in its directory, also when it
// creates new segments.
func TestOpen_WorkingDirectoryChanges(t *testing.T) {
	one, two := t.TempDir(), t.TempDir()
	t.Chdir(one)
	o := on(nil)
	c := mustOpen(t, o)
	mustCreate(t, c, "a", TopicConfig{SegmentBytes: 300})
	t.Chdir(two)
	mustAppend(t, c, at("a", 0), numbers(20)...)
	mustClose(t, c)
	if entries, err := vfs.Machine().ReadDir(two); err != nil || len(entries) != 0 {
		t.Errorf("the other directory holds %v, %v", entries, err)
	}
	o.Dir = filepath.Join(one, dataDir)
	if got := values(t, mustOpen(t, o), at("a", 0)); len(got) != 20 {
		t.Errorf("%d records, want 20", len(got))
	}
}

// TestCreateTopic_NameOfLogDirectory checks that a log directory with the name of a partition
// is neither used nor removed.
func TestCreateTopic_NameOfLogDirectory(t *testing.T) {
	mem := newMem(t)
	inner := on(mem)
	inner.Dir = dataDir + "/kafka-0"
	c := mustOpen(t, inner)
	mustCreate(t, c, "a", TopicConfig{})
	mustAppend(t, c, at("a", 0), "v")
	mustClose(t, c)
	before := tree(t, mem, inner.Dir)

	c = mustOpen(t, on(mem))
	if err := c.CreateTopic(t.Context(), "kafka", TopicConfig{}); !errors.Is(err, ErrTopicExists) {
		t.Errorf("create: %v, want %v", err, ErrTopicExists)
	}
	if topics := c.Topics(); len(topics) != 0 {
		t.Errorf("topics %v", topics)
	}
	mustClose(t, c)
	sameTree(t, tree(t, mem, inner.Dir), before)
}

// TestOpen_NoSuchPlace opens paths at which no directory can be created.
func TestOpen_NoSuchPlace(t *testing.T) {
	link := filepath.Join(t.TempDir(), "link")
	if err := os.Symlink("nowhere", link); err != nil {
		t.Fatal(err)
	}
	for dir, want := range map[string]string{"": "the path is empty", link: "what it leads to is missing"} {
		if c, err := Open(Options{Dir: dir}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, %v", dir, c, err)
		}
	}
}

func TestDeletedName(t *testing.T) {
	id := checkpoint.TopicID{0xde, 0xad, 15: 0x01}
	if got := deletedName(at("orders", 12), id); got != "orders-12.dead0000000000000000000000000001-delete" {
		t.Errorf("got %s", got)
	}
	long := deletedName(at(strings.Repeat("x", topic.NameBytesMax), 12), id)
	if len(long) != dirNameMax || !strings.HasSuffix(long, "x-12.dead0000000000000000000000000001-delete") {
		t.Errorf("got %s, %d bytes", long, len(long))
	}
	if _, err := topic.ParseDir(long); !errors.Is(err, topic.ErrNotPartition) {
		t.Errorf("got %v", err)
	}
}
