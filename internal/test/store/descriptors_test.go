package store

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// TestOpen_MorePartitionsThanDescriptors runs a store with more partitions than files that its
// process may open: it is filled, killed, recovered and closed.
func TestOpen_MorePartitionsThanDescriptors(t *testing.T) {
	sample.Slow(t)
	if dir := os.Getenv("ONCELOG_DESCRIPTORS_DIR"); dir != "" {
		useFewDescriptors(t, dir)
		return
	}
	for _, c := range []struct {
		partitions, limit int
		level             oncelog.Durability
	}{
		{100, 64, oncelog.DurabilityFsync},
		{100, 64, oncelog.DurabilityOS},
		{sample.Size(1000, 300), sample.Size(256, 128), oncelog.DurabilityFsync},
	} {
		t.Run(fmt.Sprintf("partitions=%d/limit=%d/level=%d", c.partitions, c.limit, c.level), func(t *testing.T) {
			if testing.Short() && c.partitions > 100 {
				t.Skip("takes seconds")
			}
			dir := t.TempDir()
			for _, life := range []string{"fill", "kill", "check"} {
				child := exec.Command(os.Args[0], "-test.run=^TestOpen_MorePartitionsThanDescriptors$")
				child.Env = append(os.Environ(), "ONCELOG_DESCRIPTORS_DIR="+dir, "ONCELOG_DESCRIPTORS_LIFE="+life,
					fmt.Sprintf("ONCELOG_DESCRIPTORS=%d %d %d", c.partitions, c.limit, c.level))
				out, err := child.CombinedOutput()
				if killed := strings.Contains(fmt.Sprint(err), "killed"); life == "kill" && !killed || life != "kill" && err != nil {
					t.Fatalf("%s: %v\n%s", life, err, out)
				}
			}
		})
	}
}

// useFewDescriptors runs in the child process. Each run appends one transaction over all
// partitions, and one record to each partition, and reads what all runs wrote.
func useFewDescriptors(t *testing.T, dir string) {
	var partitions, limit int
	var level oncelog.Durability
	if _, err := fmt.Sscan(os.Getenv("ONCELOG_DESCRIPTORS"), &partitions, &limit, &level); err != nil {
		t.Fatal(err)
	}
	succeed(t, unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: uint64(limit), Max: uint64(limit)}))
	ctx, life := context.Background(), os.Getenv("ONCELOG_DESCRIPTORS_LIFE")
	store, err := oncelog.Open(dir, oncelog.Options{Durability: level})
	succeed(t, err)
	lives := map[string]int{"fill": 1, "kill": 2, "check": 3}[life]
	if lives == 1 {
		succeed(t, store.CreateTopic(ctx, "many", oncelog.TopicConfig{Partitions: partitions}))
	}
	appendLeavesDescriptors(t, store, life, limit)
	producer, err := store.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: "all", TransactionTimeout: 5 * time.Minute})
	succeed(t, err)
	for _, record := range []string{"a", "b"} {
		succeed(t, producer.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
			for p := range partitions {
				tp := oncelog.TopicPartition{Topic: "many", Index: int32(p)}
				if _, err := tx.SendTo(ctx, tp, oncelog.Message{Value: []byte(record + strconv.Itoa(lives))}); err != nil {
					return err
				}
			}
			return nil
		}))
	}
	for p := range partitions {
		if n := countCommitted(t, store, p); n != 2*lives {
			t.Fatalf("partition %d has %d records, want %d", p, n, 2*lives)
		}
	}
	if life == "kill" {
		succeed(t, unix.Kill(os.Getpid(), unix.SIGKILL))
	}
	succeed(t, producer.Close(ctx))
	succeed(t, store.Close(ctx))
}

// appendLeavesDescriptors appends to as many new partitions as the process may open files. After
// each append the program must be able to open files of its own.
func appendLeavesDescriptors(t *testing.T, store *oncelog.Store, name string, limit int) {
	succeed(t, store.CreateTopic(t.Context(), name, oncelog.TopicConfig{Partitions: limit}))
	var builder batch.Builder
	builder.Reset(nil, batch.Plain)
	builder.Add(time.Now().UnixMilli(), nil, []byte("v"))
	b, err := builder.Finish()
	succeed(t, err)
	for p := range int32(limit) {
		_, err := store.Append(t.Context(), oncelog.TopicPartition{Topic: name, Index: p}, b, oncelog.AppendOptions{})
		succeed(t, err)
		f, err := os.Open(os.DevNull)
		succeed(t, err)
		succeed(t, f.Close())
	}
}

func countCommitted(t *testing.T, store *oncelog.Store, partition int) (n int) {
	t.Helper()
	reader, err := store.NewReader(oncelog.ReaderOptions{
		Partitions: []oncelog.TopicPartition{{Topic: "many", Index: int32(partition)}}, Isolation: oncelog.ReadCommitted})
	succeed(t, err)
	defer reader.Close()
	for _, err := range reader.Records(context.Background()) {
		succeed(t, err)
		n++
	}
	return n
}

func succeed(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
