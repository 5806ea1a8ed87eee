package store

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"
	"testing/synctest"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// sendMixed sends n messages whose keys, values and headers are null, empty, small or large, and returns them.
func sendMixed(t *testing.T, s *oncelog.Store, n int) (sent []oncelog.Message) {
	random := rand.New(rand.NewPCG(1, 2))
	field := func() []byte {
		size := []int{-1, 0, 1, 30, 100, 600, 5000}[random.IntN(7)]
		if size < 0 {
			return nil
		}
		return bytes.Repeat([]byte{byte(random.Uint32())}, size)
	}
	p := must(s.NewProducer(t.Context(), oncelog.ProducerOptions{}))
	for range n {
		m := oncelog.Message{Key: field(), Value: field()}
		for i := range random.IntN(3) {
			m.Headers = append(m.Headers, batch.RecordHeader{Key: fmt.Sprint(i), Value: field()})
		}
		must(p.SendTo(t.Context(), partition(0), m))
		sent = append(sent, m)
	}
	check(p.Close(t.Context()))
	return sent
}

// wantAsSent compares records with the messages at their offsets. A null field differs from an empty one.
func wantAsSent(t *testing.T, records []oncelog.Record, first int64, sent []oncelog.Message) {
	t.Helper()
	for i, r := range records {
		got := oncelog.Message{Key: r.Key, Value: r.Value, Headers: r.Headers.Append(nil)}
		if r.Offset != first+int64(i) || !reflect.DeepEqual(got, sent[r.Offset]) {
			t.Fatalf("the record at offset %d differs from its message, and has the offset %d", first+int64(i), r.Offset)
		}
	}
}

// Results of Poll stay intact for ever, or for eight results with ReuseRecords, even if the caller appends to them.
func TestPoll_ResultsStayIntact(t *testing.T) {
	s := memStore(t, 1)
	sent := sendMixed(t, s, 1500)
	for reuse, intact := range map[bool]int{false: len(sent), true: 8} {
		r := newReader(t, s, oncelog.ReaderOptions{Topic: "t", BytesMax: 32 << 10, ReuseRecords: reuse})
		var results [][]oncelog.Record
		var firsts []int64
		checkResults := func() {
			for i := max(len(results)-intact, 0); i < len(results); i++ {
				wantAsSent(t, results[i], firsts[i], sent)
			}
		}
		for next := int64(0); next < int64(len(sent)); {
			records := must(r.Poll(t.Context(), 1+len(results)%40))
			for _, record := range records {
				_ = append(record.Key, "overwritten"...)
				_ = append(record.Value, "overwritten"...)
			}
			results = append(results, records)
			firsts = append(firsts, next)
			next += int64(len(records))
			checkResults()
		}
		check(r.Seek(partition(0), 0))
		r.Close()
		must(newReader(t, s, oncelog.ReaderOptions{Topic: "t", ReuseRecords: true}).Poll(t.Context(), 100))
		checkResults()
	}
}

func TestPoll_ReusesNothingAfterConcurrentUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := memStore(t, 1)
		r := newReader(t, s, oncelog.ReaderOptions{Topic: "t", ReuseRecords: true})
		first := make(chan []oncelog.Record)
		go func() { first <- must(r.Poll(t.Context(), 1)) }()
		synctest.Wait()
		if _, err := r.Poll(t.Context(), 1); !isConcurrentUse(err) {
			t.Fatalf("a second Poll has returned %v", err)
		}
		sent := sendMixed(t, s, 100)
		kept := <-first
		for range 20 {
			must(r.Poll(t.Context(), 2))
		}
		wantAsSent(t, kept, 0, sent)
	})
}

func TestPoll_ReuseRecordsAllocatesNothing(t *testing.T) {
	if sample.IsRace {
		t.Skip("the race detector allocates")
	}
	s := memStore(t, 1)
	sendMixed(t, s, 50)
	r := newReader(t, s, oncelog.ReaderOptions{Topic: "t", ReuseRecords: true})
	poll := func() {
		check(r.Seek(partition(0), 0))
		must(r.Poll(t.Context(), 50))
	}
	for range 100 {
		poll()
	}
	// The count includes the background work of the new store, which the many runs round down to 0.
	if n := testing.AllocsPerRun(2000, poll); n > 0 {
		t.Errorf("a Poll allocates %.2f times", n)
	}
}
