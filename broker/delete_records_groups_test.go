package broker

import (
	"context"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog"
)

// Two groups are at a marker that is deleted. Kafka leaves the offset of its client, which has joined no group here.
func TestDeleteRecords_MovesOnlyTheProgramsGroups(t *testing.T) {
	ctx, first := t.Context(), oncelog.TopicPartition{Topic: "t"}
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	b, err := Start("data", Options{Listen: "127.0.0.1:0", Declared: []DeclaredTopic{{Name: "t"}}, Store: oncelog.Options{FS: oncelog.NewMemFS()}})
	check(err)
	defer b.Close(ctx)
	client, err := kgo.NewClient(kgo.SeedBrokers(b.Addr()))
	check(err)
	defer client.Close()
	admin, store := kadm.NewClient(client), b.Store()
	check(store.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
		_, err := tx.Send(ctx, "t", oncelog.Message{})
		return err
	}))
	at := func(offset int64) (offsets kadm.Offsets) {
		offsets.AddOffset("t", 0, offset, -1)
		return offsets
	}
	check(admin.CommitAllOffsets(ctx, "client", at(1)))
	check(store.Groups().Commit(ctx, "program", []oncelog.OffsetCommit{oncelog.OffsetOf(first, 1)}, oncelog.CommitOptions{}))
	deleted, err := admin.DeleteRecords(ctx, at(2))
	check(err)
	check(deleted.Error())
	for group, want := range map[string]int64{"client": 1, "program": 2} {
		got, err := admin.FetchOffsets(ctx, group)
		check(err)
		if got["t"][0].At != want {
			t.Errorf("the group %s is at %d, want %d", group, got["t"][0].At, want)
		}
	}
}
