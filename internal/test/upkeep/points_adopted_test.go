package upkeep

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/tier/membucket"
	"github.com/oncelog/oncelog/log"
)

// local describes the topics of a store, and what its disk has of them.
func local(t *testing.T, s *oncelog.Store) (lines []string) {
	for _, topic := range s.Topics() {
		if (oncelog.TopicPartition{Topic: topic.Name}).Internal() {
			continue
		}
		lines = append(lines, fmt.Sprintf("%+v", topic))
		for _, index := range topic.Partitions {
			l, err := owner.Inside(s).Log(oncelog.TopicPartition{Topic: topic.Name, Index: index})
			must(t, err)
			at := l.Frontiers()
			first, err := l.Read(at.LogStart, log.ReadOptions{})
			if err == nil {
				first.Close()
			}
			lines = append(lines, fmt.Sprintf("%s starts at %d, and on the disk at %d; reading: %v", l.Partition(), at.LogStart, owner.Inside(l).LocalStart(), err))
			for offset := owner.Inside(l).LocalStart(); offset < at.LastStable; {
				f, err := l.Read(offset, log.ReadOptions{Isolation: log.ReadCommitted})
				must(t, err)
				for b := range f.Batches() {
					lines = append(lines, fmt.Sprintf("%s has the offset %d with the CRC %08x", l.Partition(), b.BaseOffset(), b.CRC()))
				}
				offset = f.NextOffset()
				f.Close()
			}
		}
	}
	return lines
}

func TestRestore_DirectoriesOfKafka(t *testing.T) {
	sample.Slow(t)
	// moveHead makes the first segment one that only Kafka's remote store has.
	moveHead := func(t *testing.T, dir string) {
		files, err := filepath.Glob(filepath.Join(dir, "idem-0", fmt.Sprintf("%020d.*", 0)))
		must(t, err)
		for _, name := range files {
			must(t, os.Remove(name))
		}
		must(t, os.WriteFile(filepath.Join(dir, "log-start-offset-checkpoint"), []byte("0\n1\nidem 0 0\n"), 0o644))
	}
	for name, change := range map[string]func(*testing.T, string){
		"kafka-4.1.2/idempotent/data": moveHead,
		"kafka-4.1.2-node/data":       nil,
		"kafka-4.4/compact/data":      nil,
		"kafka-3.1.0":                 nil,
	} {
		t.Run(name, func(t *testing.T) {
			dir, restored := t.TempDir(), filepath.Join(t.TempDir(), "restored")
			must(t, os.CopyFS(dir, os.DirFS(filepath.Join("../../../testdata", name))))
			if change != nil {
				change(t, dir)
			}
			o := oncelog.Options{Manual: true, Direct: true, Tier: oncelog.TierOptions{Bucket: membucket.New()}}
			s, err := oncelog.Open(dir, o)
			must(t, err)
			defer func() { must(t, s.Close(ctx)) }()
			if err := s.SyncTier(ctx); s.Metrics().Tier.RestorePoints.Written != 1 {
				t.Fatalf("no point was written: %v", err)
			}
			_, err = oncelog.Restore(ctx, o.Tier.Bucket, restored, oncelog.RestoreOptions{})
			must(t, err)
			copied, err := oncelog.Open(restored, o)
			must(t, err)
			defer func() { must(t, copied.Close(ctx)) }()
			got := local(t, copied) // it has more if its first opening has aborted a transaction
			for _, want := range local(t, s) {
				if !slices.Contains(got, want) {
					t.Fatalf("only in the original: %s", want)
				}
			}
		})
	}
}
