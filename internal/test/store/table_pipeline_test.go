package store

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/log"
)

var withState = oncelog.PipelineOptions{Tables: []string{"state"}}

// countValues counts how often each value of the input has come, and sends the count.
func countValues(_ context.Context, r *oncelog.Record, out *oncelog.Output) error {
	before, err := out.Get("state", r.Value)
	if err != nil {
		return err
	}
	n, _ := strconv.Atoi(string(before))
	count := fmt.Append(nil, n+1)
	return errors.Join(out.Put("state", r.Value, count), out.Send("out", oncelog.Message{Value: count}))
}

// stateBatches returns the batches of data in the first partition of the table.
func (b tableBed) stateBatches() (all []batch.Batch) {
	f := must(must(b.Find(stateTP)).Read(0, log.ReadOptions{BytesMax: 16 << 20}))
	b.t.Cleanup(f.Close)
	for one := range f.Batches() {
		if !one.IsControl() {
			all = append(all, one)
		}
	}
	return all
}

func TestOutput_GetSeesOwnChanges(t *testing.T) {
	withTableBed(t, oncelog.Options{}, []string{"x"}, func(t *testing.T, b tableBed) {
		b.set("deleted", "1")
		b.set("stored", "first")
		table := openState(t, b.Store)
		large := strings.Repeat("x", 300<<10)
		want := []string{"deleted", noValue, "empty", "", "", "of the empty key", "twice", "2", "large", large}
		check(b.runToEnd(withState, func(_ context.Context, _ *oncelog.Record, out *oncelog.Output) error {
			first := must(out.Get("state", []byte("stored")))
			check(out.Put("state", []byte("twice"), []byte("1")))
			for i := 0; i < len(want); i += 2 {
				m := entry(want[i], want[i+1])
				check(out.Put("state", m.Key, m.Value))
				clear(m.Value)
				clear(must(out.Get("state", m.Key)))
				if got := shownValue(must(out.Get("state", m.Key))); got != want[i+1] {
					t.Errorf("the key %q has %.20q, want %.20q", want[i], got, want[i+1])
				}
			}
			if string(first) != "first" {
				t.Errorf("later calls have changed the first result to %q", first)
			}
			wantEntries(t, table, "deleted", "1", "twice", noValue)
			return nil
		}))
		wantEntries(t, table, want...)
		if end := must(must(b.Find(stateTP)).Offsets()).LogEnd; end != 2+5+1 {
			t.Errorf("the table ends at offset %d, want one record for each of the five keys, and a marker", end)
		}
	})
}

func TestOutput_PutWritesSmallPlainBatches(t *testing.T) {
	withTableBed(t, oncelog.Options{}, []string{"x"}, func(t *testing.T, b tableBed) {
		o := withState
		o.Compression = batch.CodecZstd
		o.Flush = func(_ context.Context, _ int, out *oncelog.Output) error {
			return out.Put("state", []byte("of Flush"), []byte("1"))
		}
		check(b.runToEnd(o, func(_ context.Context, _ *oncelog.Record, out *oncelog.Output) error {
			for n := range 1000 {
				size := 100
				if n == 500 {
					size = 10_000
				}
				check(out.Put("state", fmt.Append(nil, n), make([]byte, size)))
			}
			return nil
		}))
		all := b.stateBatches()
		for _, one := range all {
			if one.Codec() != batch.CodecNone || (len(one) > 4<<10 && one.RecordCount() > 1) {
				t.Errorf("a batch has %d records in %d bytes, with the codec %v", one.RecordCount(), len(one), one.Codec())
			}
		}
		if len(all) > 35 {
			t.Errorf("120 kB are in %d batches", len(all))
		}
		wantEntries(t, openState(t, b.Store), "of Flush", "1")
	})
}

func TestOutput_MistakesWithTablesEndPipeline(t *testing.T) {
	key := []byte("k")
	for name, c := range map[string]struct {
		mistake func(*oncelog.Output) error
		want    error
	}{
		"Get of another topic": {func(out *oncelog.Output) error { _, err := out.Get("out", key); return err }, oncelog.ErrInvalidOptions},
		"Put to another topic": {func(out *oncelog.Output) error { return out.Put("out", key, key) }, oncelog.ErrInvalidOptions},
		"Send to a table":      {func(out *oncelog.Output) error { return out.Send("state", entry("k", "1")) }, oncelog.ErrInvalidOptions},
		"Put of a nil key":     {func(out *oncelog.Output) error { return out.Put("state", nil, key) }, batch.ErrInvalidRecord},
		"Put above the limit":  {func(out *oncelog.Output) error { return out.Put("state", key, make([]byte, 2<<20)) }, batch.ErrTooLarge},
	} {
		t.Run(name, func(t *testing.T) {
			withTableBed(t, oncelog.Options{}, []string{"x"}, func(t *testing.T, b tableBed) {
				err := b.runToEnd(withState, func(_ context.Context, _ *oncelog.Record, out *oncelog.Output) error {
					check(out.Put("state", key, key))
					wantIs(t, c.mistake(out), c.want)
					return nil
				})
				wantIs(t, err, c.want)
				wantMentions(t, err, "offset 0")
				wantEntries(t, openState(t, b.Store), "k", noValue)
			})
		})
	}
}

func TestRunPipeline_WrongTablesFenceNothing(t *testing.T) {
	withTableBed(t, oncelog.Options{}, nil, func(t *testing.T, b tableBed) {
		stop := b.start(withState, countValues)
		for tables, want := range map[string]error{
			"missing": oncelog.ErrUnknownPartition, "out": oncelog.ErrInvalidConfig, "state,state": oncelog.ErrInvalidOptions, "": oncelog.ErrInvalidOptions,
		} {
			wantIs(t, b.runToEnd(oncelog.PipelineOptions{Tables: strings.Split(tables, ",")}, countValues), want)
		}
		check(stop())
	})
}

func TestRunPipeline_FailedHandlerChangesNoTable(t *testing.T) {
	withTableBed(t, oncelog.Options{}, []string{"a", "a", "a"}, func(t *testing.T, b tableBed) {
		failure := errors.New("the handler fails")
		wantIs(t, b.runToEnd(withState, func(ctx context.Context, r *oncelog.Record, out *oncelog.Output) error {
			if r.Offset == 2 { // It shares its transaction with the record before.
				check(out.Put("state", r.Value, []byte("100")))
				return failure
			}
			return countValues(ctx, r, out)
		}), failure)
		check(b.runToEnd(withState, countValues))
		b.wantOutput("1", "2", "3")
		if keys := b.Metrics().TableKeys; keys != 0 {
			t.Errorf("the pipeline has left %d keys in memory", keys)
		}
	})
}

func TestRunPipeline_HiddenChangesAndLaterOnesOfOthers(t *testing.T) {
	withTableBed(t, oncelog.Options{}, nil, func(t *testing.T, b tableBed) {
		stop := b.start(withState, countValues)
		tx := b.begin("other", "1")
		for range 3 {
			mustAppend(t, b.Store, partition(0), "a")
			time.Sleep(time.Second)
		}
		check(tx.Abort(t.Context()))
		b.set("a", "10")
		mustAppend(t, b.Store, partition(0), "a")
		time.Sleep(time.Second)
		check(stop())
		b.wantOutput("1", "2", "3", "11")
	})
}

// A worker neither waits for an older transaction in its table, nor keeps the values that are behind that.
func TestRunPipeline_HiddenChangesTakeNoMemory(t *testing.T) {
	const records, valueBytes = 100, 512 << 10
	withTableBed(t, oncelog.Options{Direct: true, Durability: oncelog.DurabilityOS}, nil, func(t *testing.T, b tableBed) {
		value := make([]byte, valueBytes)
		table := openState(t, b.Store)
		b.begin("other", "1")
		names := jobNames(records)
		mustAppend(t, b.Store, partition(0), names...)
		check(b.runToEnd(withState, func(_ context.Context, r *oncelog.Record, out *oncelog.Output) error {
			time.Sleep(10 * time.Millisecond) // Each record has its own transaction.
			return out.Put("state", r.Value, value)
		}))
		wantEntries(t, table, names[records-1], string(value))
		if m := b.Metrics(); m.TableKeys != records || m.TableBytes > valueBytes {
			t.Errorf("the table has %d keys in %d bytes, want %d keys", m.TableKeys, m.TableBytes, records)
		}
	})
}

func TestRunPipeline_KeysStayInTheirPartitions(t *testing.T) {
	withTableBed(t, oncelog.Options{}, nil, func(t *testing.T, b tableBed) {
		table := openState(t, b.Store)
		stop := b.start(withState, func(ctx context.Context, r *oncelog.Record, out *oncelog.Output) error {
			if _, err := out.Get("state", r.Value); err != nil { // An error for one key does not end the pipeline.
				return out.Put("state", r.Value, []byte("100"))
			}
			return countValues(ctx, r, out)
		})
		keys := jobNames(20)
		tx := b.begin("other", "1") // The index does not show where the first values are.
		for _, partitions := range []int{2, 3, 7} {
			mustAppend(t, b.Store, partition(0), keys...)
			time.Sleep(time.Second)
			check(b.AddPartitions(t.Context(), "state", partitions))
			if partitions == 3 {
				check(tx.Commit(t.Context()))
			}
		}
		for i := range int32(7) { // another partitioner
			b.setIn(i, fmt.Sprint("foreign", i), "5")
			b.setIn(i, "everywhere", "5")
			keys = append(keys, fmt.Sprint("foreign", i))
		}
		mustAppend(t, b.Store, partition(0), append(keys, "everywhere")...)
		time.Sleep(time.Second)
		check(stop())
		for i, key := range keys {
			wantEntries(t, table, key, map[bool]string{true: "4", false: "6"}[i < 20])
		}
		wantEntries(t, table, "everywhere", "100")
	})
}

func TestRunPipeline_TableCreatedAgain(t *testing.T) {
	withTableBed(t, oncelog.Options{}, []string{"a"}, func(t *testing.T, b tableBed) {
		stop := b.start(withState, countValues)
		time.Sleep(time.Second)
		check(b.DeleteTopic(t.Context(), "state"))
		check(b.CreateTopic(t.Context(), "state", stateConfig))
		mustAppend(t, b.Store, partition(0), "a")
		time.Sleep(time.Second)
		wantIs(t, stop(), oncelog.ErrUnknownPartition)
		check(b.runToEnd(withState, countValues))
		b.wantOutput("1", "1")
	})
}

func TestAck_WaitHandledShowsEffect(t *testing.T) {
	withTableBed(t, oncelog.Options{}, nil, func(t *testing.T, b tableBed) {
		table := openState(t, b.Store)
		ack, _, err := b.writer.SendOnce(t.Context(), "t", "id", message("", "a"))
		check(err)
		handled := inBackground(t, nil, func() error { return ack.WaitHandled(t.Context(), "g") })
		if handled() {
			t.Fatal("WaitHandled has returned before the store had any group")
		}
		b.begin("other", "1")
		o := withState
		o.Workers = 2
		check(b.runToEnd(o, countValues))
		if !handled() {
			t.Fatal("WaitHandled waits for another transaction in the table")
		}
		wantEntries(t, table, "a", "1")

		repeat, isRepeat, err := b.writer.SendOnce(t.Context(), "t", "id", message("", "a"))
		if check(err); !isRepeat {
			t.Fatal("the second call is no repeat")
		}
		check(repeat.WaitHandled(t.Context(), "g"))
	})
}

func TestAck_WaitHandledIgnoresJoinedTable(t *testing.T) {
	withTableBed(t, oncelog.Options{}, nil, func(t *testing.T, b tableBed) {
		stop := b.start(withState, copyRecord)
		b.begin("other", "1")
		began := time.Now()
		check(must(b.writer.Send(t.Context(), "t", message("", "a"))).WaitHandled(t.Context(), "g"))
		if waited := time.Since(began); waited > time.Second {
			t.Errorf("WaitHandled has waited %v of simulated time for a table that the pipeline only reads", waited)
		}
		check(stop())
	})
}

func TestAck_WaitHandledForPlainCommits(t *testing.T) {
	withTableBed(t, oncelog.Options{}, []string{"first"}, func(t *testing.T, b tableBed) {
		commit := func(group string, index int, offset int64) {
			check(b.Groups().Commit(t.Context(), group, []oncelog.OffsetCommit{oncelog.OffsetOf(partition(index), offset)}, oncelog.CommitOptions{}))
		}
		ack := must(b.writer.SendTo(t.Context(), partition(0), message("", "second")))
		wantIs(t, ack.WaitHandled(t.Context(), ""), oncelog.ErrInvalidGroup)
		wantIs(t, oncelog.Ack{}.WaitHandled(t.Context(), "g"), oncelog.ErrNotSent)
		handled := inBackground(t, nil, func() error { return ack.WaitHandled(t.Context(), "g") })
		commit("g", 0, 1)
		commit("g", 1, 2)
		commit("other", 0, 2)
		time.Sleep(time.Minute)
		reads := b.Metrics().Reads
		if handled() || b.Metrics().Reads != reads {
			t.Fatal("WaitHandled has returned for an earlier offset, another partition or another group, or it polls")
		}
		commit("g", 0, 2)
		if !handled() {
			t.Fatal("WaitHandled still waits")
		}
	})
}

func TestAck_WaitHandledEnds(t *testing.T) {
	for _, hasGroups := range []bool{false, true} {
		for want, end := range map[error]func(tableBed){
			context.DeadlineExceeded:    func(tableBed) { time.Sleep(time.Minute) },
			oncelog.ErrUnknownPartition: func(b tableBed) { check(b.DeleteTopic(b.t.Context(), "t")) },
			oncelog.ErrClosed:           func(b tableBed) { check(b.Close(b.t.Context())) },
		} {
			withTableBed(t, oncelog.Options{}, nil, func(t *testing.T, b tableBed) {
				if hasGroups {
					check(b.Groups().Commit(t.Context(), "other", []oncelog.OffsetCommit{oncelog.OffsetOf(stateTP, 0)}, oncelog.CommitOptions{}))
				}
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				ack := must(b.writer.Send(ctx, "t", message("", "a")))
				hasEnded := inBackground(t, want, func() error { return ack.WaitHandled(ctx, "g") })
				if hasEnded() {
					t.Fatal("WaitHandled has not waited")
				}
				if end(b); !hasEnded() {
					t.Errorf("WaitHandled has not ended with %v", want)
				}
			})
		}
	}
}
