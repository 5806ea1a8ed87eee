//go:build interop

package interop

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
)

const (
	queueTopic      = "jobs"
	queuePartitions = 2
	queueRecords    = 12 // are added to each partition in each turn
)

// TestQueues lets Kafka, the broker and the library take turns in working on the share groups of one directory.
// Each must deliver exactly the records that the others have left, with their delivery counts.
func TestQueues(t *testing.T) {
	if version := cmp.Or(os.Getenv("KAFKA_VERSION"), "4.1"); version < "4.2" {
		t.Skipf("Kafka %s has no share groups", version)
	}
	k, work := &theKafka, filepath.Join(theKafka.work, "queues")
	config := append([]string{"share.coordinator.state.topic.num.partitions=5", "group.share.assignment.interval.ms=0",
		"group.share.assignor.offload.enable=false"}, idleCleaner...)
	w := &queueWork{T: t, Rand: rand.New(rand.NewPCG(1, 2)), groups: map[string]queueModel{}}

	b := k.start(t, work, config)
	admin := kadm.NewClient(connect(t, localAddress(b.port)))
	_, err := admin.CreateTopic(t.Context(), queuePartitions, 1, nil, queueTopic)
	w.check(err)
	eventually(t, "Kafka creates __transaction_state", func() bool { return admin.FindTxnCoordinators(t.Context(), "any").Error() == nil })
	w.turn(localAddress(b.port), "begun-in-kafka", "begun-in-kafka-too")
	w.setIsolation(localAddress(b.port), "begun-in-kafka")
	b.stop(t)

	c := buildCommand(t, work)
	stop := c.serve(t, "--config", filepath.Join(work, "server.properties"))()
	w.wantIsolation(localAddress(b.port), "begun-in-kafka")
	w.turn(localAddress(b.port), "begun-in-oncelog")
	stop()
	store := b.openAt(t, 0)
	w.groups["begun-in-library"] = w.newModel()
	for _, group := range []string{"begun-in-kafka-too", "begun-in-library"} {
		w.libraryTurn(store, group)
	}
	closeStore(t, store)
	k.wantSound(t, b.data())

	b = k.start(t, work, config)
	w.turn(localAddress(b.port))
	b.stop(t)

	c.serve(t, "--config", filepath.Join(work, "server.properties"))()
	w.turn(localAddress(b.port))
}

// place is the partition and the offset of a record.
type place struct {
	partition int32
	offset    int64
}

// queueModel has the records that a group has yet to complete, with their deliveries so far.
type queueModel map[place]int

// queueWork is the state of TestQueues.
type queueWork struct {
	*testing.T
	*rand.Rand
	end    int64 // of each partition
	groups map[string]queueModel
}

func (w *queueWork) check(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

const (
	isolationConfig = "share.isolation.level"
	isolationValue  = "read_committed"
)

// setIsolation gives a group a configuration of its own.
func (w *queueWork) setIsolation(address, group string) {
	response, err := (&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: isolationConfig, Value: new(isolationValue)}},
	}}}).RequestWith(w.Context(), connect(w.T, address))
	w.check(err)
	w.check(kerr.ErrorForCode(response.Resources[0].ErrorCode))
}

// wantIsolation checks that a group has the configuration of setIsolation.
func (w *queueWork) wantIsolation(address, group string) {
	response, err := (&kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group, ConfigNames: []string{isolationConfig},
	}}}).RequestWith(w.Context(), connect(w.T, address))
	w.check(err)
	if got := response.Resources[0].Configs; len(got) != 1 || *got[0].Value != isolationValue {
		w.Errorf("%s has %+v, want %s=%s", group, got, isolationConfig, isolationValue)
	}
}

// newModel returns the model of a group that starts at the first records.
func (w *queueWork) newModel() queueModel {
	m := queueModel{}
	for i := range queuePartitions * w.end {
		m[place{int32(i % queuePartitions), i / queuePartitions}] = 0
	}
	return m
}

// turn starts new groups and adds records. Then each group gets its records once.
func (w *queueWork) turn(address string, newGroups ...string) {
	producer := connect(w.T, address, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	defer producer.Close()
	admin := kadm.NewClient(producer)
	for range queueRecords / 4 {
		var records []*kgo.Record
		for i := range int32(4 * queuePartitions) {
			records = append(records, &kgo.Record{Topic: queueTopic, Partition: i % queuePartitions, Value: []byte("job")})
		}
		w.check(producer.ProduceSync(w.Context(), records...).FirstErr())
		for _, r := range records {
			for _, m := range w.groups {
				m[place{r.Partition, r.Offset}] = 0
			}
		}
	}
	w.end += queueRecords
	for _, group := range newGroups {
		var starts kadm.Offsets
		for i := range int32(queuePartitions) {
			starts.AddOffset(queueTopic, i, 0, -1)
		}
		eventually(w.T, "the coordinator of "+group+" is loaded", func() bool {
			answers, err := admin.AlterShareGroupOffsets(w.Context(), group, starts)
			err = cmp.Or(err, answers.Error())
			if errors.Is(err, kerr.CoordinatorLoadInProgress) {
				return false
			}
			w.check(err)
			return true
		})
		w.groups[group] = w.newModel()
	}
	for _, group := range slices.Sorted(maps.Keys(w.groups)) {
		w.wantProgress(admin, group)
		w.work(address, group)
		w.wantProgress(admin, group)
	}
	listed, err := admin.ListGroupsByType(w.Context(), []string{"share"})
	if want := slices.Sorted(maps.Keys(w.groups)); err != nil || !slices.Equal(listed.Groups(), want) {
		w.Fatalf("the broker lists the share groups %v, want %v: %v", listed.Groups(), want, err)
	}
}

// wantProgress compares the backlog of a group with its model. Kafka stores a start offset later than it moves it.
func (w *queueWork) wantProgress(admin *kadm.Client, group string) {
	w.Helper()
	described, err := admin.DescribeShareGroupOffsets(w.Context(), group)
	w.check(cmp.Or(err, described.Error(), described[group].Offsets.Error()))
	for i := range int32(queuePartitions) {
		first, backlog := w.end, int64(0)
		for p := range w.groups[group] {
			if p.partition == i {
				first, backlog = min(first, p.offset), backlog+1
			}
		}
		if got, found := described[group].Offsets.Lookup(queueTopic, i); !found || got.StartOffset > first || got.Lag != backlog {
			w.Errorf("%s, partition %d: got %+v, want a start offset up to %d and the lag %d", group, i, got, first, backlog)
		}
	}
}

// decide checks a delivery against the model, and returns what becomes of the record.
func (w *queueWork) decide(group string, p place, count int) kgo.AckStatus {
	w.Helper()
	m := w.groups[group]
	if before, waits := m[p]; !waits || count != before+1 {
		w.Fatalf("%s: %v has the delivery count %d; it waits: %v, after %d deliveries", group, p, count, waits, before)
	}
	status := []kgo.AckStatus{kgo.AckAccept, kgo.AckReject, kgo.AckRelease, kgo.AckRelease}[w.IntN(4)]
	const deliveryLimit = 5
	if m[p] = count; status != kgo.AckRelease || count == deliveryLimit {
		delete(m, p)
	}
	return status
}

// work acquires all records of a group, and only then acknowledges them, so that each is delivered once.
func (w *queueWork) work(address, group string) {
	m := w.joinGroup(address, group)
	defer m.Close()
	verdicts, waiting := map[place]kgo.AckStatus{}, len(w.groups[group])
	for end, empty := time.Now().Add(time.Minute), 0; len(verdicts) < waiting || empty == 0; {
		if time.Now().After(end) {
			w.Fatalf("%s got %d of %d records", group, len(verdicts), waiting)
		}
		acquired, err := m.acquire(w.Context())
		w.check(err)
		for _, d := range acquired {
			verdicts[d.place] = w.decide(group, d.place, d.count)
		}
		if len(acquired) == 0 && len(verdicts) >= waiting {
			empty++
		}
	}
	w.check(m.leave(w.Context(), verdicts))
	w.Logf("%s at %s: %d deliveries, %d records are left", group, address, len(verdicts), len(w.groups[group]))
}

// libraryTurn is work with a Queue. It accepts records in transactions.
func (w *queueWork) libraryTurn(store *oncelog.Store, group string) {
	ctx, cancel := context.WithTimeout(w.Context(), time.Minute)
	defer cancel()
	q, err := store.NewQueue(ctx, oncelog.QueueOptions{Group: group, Topic: queueTopic})
	w.check(err)
	producer, err := store.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: group})
	w.check(err)
	var held []*oncelog.Delivery
	for range len(w.groups[group]) {
		d, err := q.Receive(ctx)
		w.check(err)
		held = append(held, d)
	}
	slices.SortFunc(held, func(a, b *oncelog.Delivery) int {
		return cmp.Or(cmp.Compare(a.Index, b.Index), cmp.Compare(a.Offset, b.Offset))
	})
	for _, d := range held {
		switch status := w.decide(group, place{d.Index, d.Offset}, d.Count); {
		case status == kgo.AckReject:
			w.check(q.Reject(ctx, d))
		case status == kgo.AckRelease && d.Offset%2 == 0:
			w.check(q.Release(ctx, d))
		default:
			tx, err := producer.Begin(ctx)
			w.check(err)
			end := tx.Commit
			if status == kgo.AckRelease {
				end = tx.Abort
			}
			w.check(errors.Join(tx.Accept(ctx, d), end(ctx)))
		}
	}
	w.check(errors.Join(producer.Close(ctx), q.Close(ctx)))
}
