package oncelog_test

import (
	"bytes"
	"context"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
)

// TestExamples_TakeAnyRecord passes the worst records that a topic holds through the examples that programs copy.
func TestExamples_TakeAnyRecord(t *testing.T) {
	zeros := bytes.Repeat([]byte("0"), 2<<20) // It is a valid number, and fits its topic only because it is compressed.
	key, amount := []byte("alice"), []byte("1")
	bad := []oncelog.Message{
		{},
		{Key: key},
		{Value: amount},
		{Key: zeros, Value: amount},
		{Key: key, Value: zeros},
		{Key: key, Value: bytes.Repeat([]byte{0xff}, 256<<10)},
		{Key: key, Value: []byte("9223372036854775807")},
	}
	for _, example := range []struct {
		run           func(context.Context, *oncelog.Store) error
		input, output string
	}{{addUp, "payments", "totals"}, {deduplicate, "requests", "accepted"}} {
		ctx := t.Context()
		store := must(oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS(), Direct: true}))
		for _, topic := range []string{example.input, "accepted", "dead"} {
			check(store.CreateTopic(ctx, topic, oncelog.TopicConfig{}))
		}
		for _, m := range append(bad, oncelog.Message{Key: key, Value: amount}) {
			var w batch.Builder
			o := batch.Plain
			o.Codec = batch.CodecLZ4
			w.Reset(nil, o)
			w.Add(1, m.Key, m.Value)
			must(store.Append(ctx, oncelog.TopicPartition{Topic: example.input}, must(w.Finish()), oncelog.AppendOptions{}))
		}
		err := example.run(ctx, store)
		dead, good := countRecords(ctx, store, "dead"), countRecords(ctx, store, example.output)
		if err != nil || dead != len(bad) || good != 1 {
			t.Errorf("%s: %d dead letters, %d results, and the error %v", example.input, dead, good, err)
		}
		check(store.Close(ctx))
	}
}
