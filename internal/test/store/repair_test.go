package store

import (
	"context"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/vfs"
)

// damageLast overwrites the last batch of a closed partition.
func damageLast(t *testing.T, fsys *oncelog.MemFS, dir string) {
	t.Helper()
	entries, err := fsys.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range slices.Backward(entries) {
		path := filepath.Join(dir, e.Name())
		if !strings.HasSuffix(path, ".log") {
			continue
		}
		b, err := vfs.ReadFile(fsys, path, 1<<30)
		if err != nil || len(b) == 0 {
			t.Fatal(path, len(b), err)
		}
		last := 0
		for pos := 0; pos < len(b); {
			n, err := batch.Frame(b[pos:])
			if err != nil {
				t.Fatal(err)
			}
			last, pos = pos, pos+int(n)
		}
		for i := last; i < len(b); i++ {
			b[i] = 0x5a
		}
		if err := vfs.WriteTemp(fsys, path, b); err != nil {
			t.Fatal(err)
		}
		return
	}
	t.Fatal("no segment")
}

// TestRepair_StateTopics checks that the report has the transactional id and the group whose
// newest record is lost, and that the store continues with their older state.
func TestRepair_StateTopics(t *testing.T) {
	ctx := context.Background()
	mem := oncelog.NewMemFS()
	s := newStore(t, 1, oncelog.Options{FS: mem})
	p, err := s.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: "billing"})
	if err != nil {
		t.Fatal(err)
	}
	err = p.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
		_, err := tx.SendTo(ctx, partition(0), message("", "a"))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, offset := range []int64{1, 2} {
		if err := s.Groups().Commit(ctx, "readers", []oncelog.OffsetCommit{oncelog.OffsetOf(partition(0), offset)}, oncelog.CommitOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	if err := p.Close(ctx); err != nil {
		t.Fatal(err)
	}
	if err := s.Close(ctx); err != nil {
		t.Fatal(err)
	}
	damageLast(t, mem, "data/__transaction_state-0")
	damageLast(t, mem, "data/__consumer_offsets-0")

	for _, apply := range []bool{false, true} {
		r, err := oncelog.Repair(ctx, "data", oncelog.RepairOptions{FS: mem, Apply: apply})
		if err != nil || r.Sound != apply {
			t.Fatalf("%+v, %v", r, err)
		}
		unsure := map[string][]string{}
		for _, p := range r.Partitions {
			unsure[p.Partition.Topic] = p.Unsure
		}
		if !slices.Equal(unsure["__transaction_state"], []string{"billing"}) || !slices.Equal(unsure["__consumer_offsets"], []string{"readers"}) {
			t.Errorf("unsure are %v", unsure)
		}
	}
	s, err = oncelog.Open("data", oncelog.Options{FS: mem})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close(ctx)
	wantCommitted(t, s, "readers", partition(0), 1)
	if p, err = s.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: "billing"}); err != nil {
		t.Fatal(err)
	}
	defer p.Close(ctx)
	err = p.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
		_, err := tx.SendTo(ctx, partition(0), message("", "b"))
		return err
	})
	if err != nil {
		t.Error(err)
	}
}
