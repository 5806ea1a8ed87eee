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

// The directory comes back half a second after the node has noticed its absence.
func TestNode_ServesWhenDirectoryIsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, l := filepath.Join(t.TempDir(), "data"), &quietListener{closed: make(chan struct{})}
		o := cluster.Options{Peers: map[int32]string{0: l.Addr().String()}, Listener: l}
		o.Store.ErasureTime = time.Hour // An erasure needs a new file of the Raft log, without which the node stops at once.
		node := must(cluster.Open(dir, o))
		defer node.Close(context.Background())
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var terms int64
		err := node.Lead(ctx, func(ctx context.Context, store *oncelog.Store) error {
			if terms == 0 {
				check(store.CreateTopic(ctx, "orders", oncelog.TopicConfig{}))
			}
			producer := must(store.NewProducer(ctx, oncelog.ProducerOptions{}))
			acks := must(producer.SendAndWait(ctx, "orders", oncelog.Message{Value: []byte("apples")}))
			if offset := must(acks[0].Wait(ctx)); offset != terms {
				t.Errorf("record %d gets offset %d", terms, offset)
			}
			terms++
			if terms == 3 {
				return nil
			}
			check(errors.Join(os.Rename(dir, dir+".hidden"), os.Mkdir(dir, 0o755)))
			<-ctx.Done()
			time.AfterFunc(500*time.Millisecond, func() { check(errors.Join(os.Remove(dir), os.Rename(dir+".hidden", dir))) })
			return ctx.Err()
		})
		if err := errors.Join(err, node.Err()); err != nil || terms != 3 {
			t.Errorf("the node has led %d times: %v", terms, err)
		}
		time.Sleep(time.Second) // After a failure, the directory may still be away.
		if err := node.Close(t.Context()); err != nil {
			t.Errorf("Close returns %v", err)
		}
	})
}
