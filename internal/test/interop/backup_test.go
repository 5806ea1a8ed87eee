//go:build interop

package interop

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
)

// TestBackup starts Kafka on a backup that was made while the engine used the directory.
// It has completed transactions of the engine and ongoing ones of Kafka.
func TestBackup(t *testing.T) {
	k, work := &theKafka, filepath.Join(theKafka.work, "backup")
	original, backup := filepath.Join(work, "original"), filepath.Join(work, "copy")
	if err := os.MkdirAll(backup, 0o755); err != nil {
		t.Fatal(err)
	}
	state := filepath.Join(work, "state.json")
	b := k.start(t, original, eagerCleaner)
	b.run(t, "Produce", "5", state)
	first := b.observe(t, "backup-original")
	b.stop(t)

	store := open(t, b.data(), options())
	w := &writer{t: t, store: store, model: newModel(first), c: new(tally)}
	w.appendAll(state)
	known := knownProducers(t, store, w.model)
	if err := store.Snapshot(t.Context(), filepath.Join(backup, "data")); err != nil {
		t.Fatal(err)
	}
	copyDir(t, filepath.Join(original, "meta"), filepath.Join(backup, "meta"))
	for _, tp := range w.model.userPartitions() { // not in the copy
		if _, err := store.Append(t.Context(), tp, w.batch(3, batch.Plain), oncelog.AppendOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	closeStore(t, store)

	c := k.wantSound(t, filepath.Join(backup, "data"))
	buildCommand(t, work).run(t, "verify", filepath.Join(backup, "data"))
	b = k.start(t, backup, idleCleaner)
	observed := b.observe(t, "backup-copy")
	b.stop(t)
	c.merge(compareModel(t, observed, w.model))
	c.merge(compareProducers(t, observed, known))
	c.merge(compareCoordinators(t, observed, first))
	c.print(t, "Kafka opens a backup")
}
