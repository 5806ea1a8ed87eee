package broker

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// TestDeleteRecords_ManyPartitions: one request records all its log starts at once, and each partition
// gets its own answer.
func TestDeleteRecords_ManyPartitions(t *testing.T) {
	const partitions = 50
	var rewrites atomic.Int64
	files := faultfs.New(vfs.NewMem(), faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.Rename && strings.HasSuffix(op.To, "log-start-offset-checkpoint") {
			rewrites.Add(1)
		}
		return nil
	}})
	b, err := Start("data", Options{Declared: []DeclaredTopic{{Name: "t", Partitions: partitions}},
		Store: oncelog.Options{FS: files, Direct: true, SegmentBytes: 1 << 20}})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close(t.Context())
	asked := []kmsg.DeleteRecordsRequestTopicPartition{{Partition: partitions}, {Offset: 2}}
	for i := range int32(partitions) {
		var record batch.Builder
		record.Reset(nil, batch.Plain)
		record.Add(1, nil, []byte("v"))
		raw, err := record.Finish()
		if err == nil {
			_, err = b.Store().Append(t.Context(), oncelog.TopicPartition{Topic: "t", Index: i}, raw, oncelog.AppendOptions{})
		}
		if err != nil {
			t.Fatal(err)
		}
		asked = append(asked, kmsg.DeleteRecordsRequestTopicPartition{Partition: i, Offset: -1})
	}
	req := &kmsg.DeleteRecordsRequest{Topics: []kmsg.DeleteRecordsRequestTopic{{Topic: "t", Partitions: asked}}}
	for i, a := range roundTrip[*kmsg.DeleteRecordsResponse](newPipeline(t, b), req).Topics[0].Partitions {
		code, start := int16(0), int64(1)
		if i < 2 {
			code, start = []int16{int16(errorcode.UnknownTopicOrPartition), int16(errorcode.OffsetOutOfRange)}[i], -1
		}
		if a.Partition != asked[i].Partition || a.ErrorCode != code || a.LowWatermark != start {
			t.Errorf("answer %d is %+v, want the code %d and the start %d", i, a, code, start)
		}
	}
	if n := rewrites.Load(); n != 1 {
		t.Errorf("the log starts were written %d times", n)
	}
}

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
