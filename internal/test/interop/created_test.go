//go:build interop

package interop

import (
	"path/filepath"
	"testing"

	"github.com/oncelog/oncelog"
)

// TestCreatedTopic starts Kafka beside a topic that the engine has created, whose partitions share
// one file with the topic id. Kafka must read that id from each, and set the partitions aside.
func TestCreatedTopic(t *testing.T) {
	const partitions = 100
	k, work := &theKafka, filepath.Join(theKafka.work, "created")
	b := k.start(t, work, idleCleaner)
	b.stop(t)
	store := open(t, b.data(), options())
	if err := store.CreateTopic(t.Context(), "wide", oncelog.TopicConfig{Partitions: partitions}); err != nil {
		t.Fatal(err)
	}
	closeStore(t, store)
	want := string(readFile(t, filepath.Join(b.data(), "wide-0", "partition.metadata")))

	k.start(t, work, idleCleaner).stop(t)
	files, err := filepath.Glob(filepath.Join(b.data(), "wide-*-stray", "partition.metadata"))
	if err != nil || len(files) != partitions {
		t.Fatalf("%d partitions are set aside: %v", len(files), err)
	}
	for _, name := range files {
		if got := string(readFile(t, name)); got != want {
			t.Errorf("%s has %q, want %q", name, got, want)
		}
	}
}
