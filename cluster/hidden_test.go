package cluster_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/vfs"
)

// A busy node uses only files that are open, so no file operation shows it that its directory is hidden.
func TestNode_StopsInHiddenDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, l := filepath.Join(t.TempDir(), "data"), &quietListener{closed: make(chan struct{})}
		node := must(cluster.Open(dir, cluster.Options{Peers: map[int32]string{0: l.Addr().String()}, Listener: l}))
		defer node.Close(context.Background()) // It fails without its directory.
		var hiddenAt time.Time
		_ = node.Lead(t.Context(), func(ctx context.Context, store *oncelog.Store) error { // Err has the cause.
			check(store.CreateTopic(ctx, "orders", oncelog.TopicConfig{}))
			producer := must(store.NewProducer(ctx, oncelog.ProducerOptions{}))
			must(producer.SendAndWait(ctx, "orders", oncelog.Message{Value: []byte("apples")}))
			check(errors.Join(os.Rename(dir, dir+".hidden"), os.Mkdir(dir, 0o755)))
			for hiddenAt = time.Now(); time.Since(hiddenAt) < 1500*time.Millisecond; time.Sleep(50 * time.Millisecond) {
				if _, err := producer.SendAndWait(ctx, "orders", oncelog.Message{Value: []byte("pears")}); err != nil {
					return err
				}
			}
			t.Error("the node still acknowledges records")
			return nil
		})
		time.Sleep(time.Until(hiddenAt.Add(2 * time.Second)))
		if err := node.Err(); !errors.Is(err, vfs.ErrPathTaken) {
			t.Errorf("the node's error is %v", err)
		}
	})
}

// The directory is away for a tenth of a second at a time, so that one of the node's checks falls into that.
func TestNode_ServesWhenDirectoryIsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, l := filepath.Join(t.TempDir(), "data"), &quietListener{closed: make(chan struct{})}
		node := must(cluster.Open(dir, cluster.Options{Peers: map[int32]string{0: l.Addr().String()}, Listener: l}))
		defer node.Close(context.Background())
		lead := func(do func(ctx context.Context, store *oncelog.Store) error) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if err := node.Lead(ctx, do); err != nil {
				t.Fatal(err)
			}
		}
		lead(func(ctx context.Context, store *oncelog.Store) error {
			return store.CreateTopic(ctx, "orders", oncelog.TopicConfig{})
		})
		const moves = 12
		for n := range int64(moves) {
			check(errors.Join(os.Rename(dir, dir+".hidden"), os.Mkdir(dir, 0o755)))
			time.Sleep(100 * time.Millisecond)
			check(errors.Join(os.Remove(dir), os.Rename(dir+".hidden", dir)))
			time.Sleep(5 * time.Second)
			lead(func(ctx context.Context, store *oncelog.Store) error {
				producer := must(store.NewProducer(ctx, oncelog.ProducerOptions{}))
				acks := must(producer.SendAndWait(ctx, "orders", oncelog.Message{Value: []byte("apples")}))
				if offset := must(acks[0].Wait(ctx)); offset != n {
					t.Errorf("record %d gets offset %d", n, offset)
				}
				return nil
			})
		}
		check(node.Close(t.Context()))
	})
}
