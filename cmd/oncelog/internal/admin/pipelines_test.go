package admin

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
)

func TestFindings_StoppedPipelines(t *testing.T) {
	b := newBed(t, broker.Options{})
	store := b.broker.Store()
	b.topic("customers", 1, oncelog.CleanupCompact)
	b.topic("orders", 1, oncelog.CleanupDelete)
	producer, err := store.NewProducer(t.Context(), oncelog.ProducerOptions{})
	must(t, err)
	send := func(topic string) {
		_, err := producer.SendAndWait(t.Context(), topic, oncelog.Message{Key: []byte("alice")})
		must(t, err)
	}
	findings := func() string { return fmt.Sprint(surveyOf(b.broker, new(followed)).findings()) }
	for group, topic := range map[string]string{"export": "customers", "billing": "orders"} {
		send(topic)
		o := oncelog.PipelineOptions{Group: group, Topic: topic, StopAtEnd: true}
		must(t, store.RunPipeline(t.Context(), o, func(context.Context, *oncelog.Record, *oncelog.Output) error { return nil }))
		b.commit("consumer-of-"+topic, topic, 0, 0)
	}
	send("orders")
	if got := findings(); strings.Contains(got, "pipeline") {
		t.Errorf("no pipeline has missed a record or holds a tombstone, but the findings are %s", got)
	}

	send("customers")
	orders, err := store.Find(oncelog.TopicPartition{Topic: "orders"})
	must(t, err)
	_, err = orders.DeleteRecords(t.Context(), 2)
	must(t, err)
	b.want("/", http.StatusOK, "The stopped pipeline export holds back the tombstones of customers",
		"Records of orders were deleted before the pipeline billing read them")
	if got := findings(); strings.Contains(got, "consumer-of") {
		t.Errorf("a consumer is taken for a pipeline: %s", got)
	}

	o := oncelog.PipelineOptions{Group: "export", Topic: "customers", StopAtEnd: true}
	must(t, store.RunPipeline(t.Context(), o, func(context.Context, *oncelog.Record, *oncelog.Output) error {
		if got := findings(); strings.Contains(got, "export") {
			t.Errorf("a running pipeline is taken for stopped: %s", got)
		}
		return nil
	}))
}
