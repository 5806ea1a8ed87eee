package broker_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/internal/store/kraft"
)

// said returns what a start logs.
func said(t *testing.T, dir string, o broker.Options) string {
	var text bytes.Buffer
	o.Store.Logger = slog.New(slog.NewTextHandler(&text, &slog.HandlerOptions{Level: slog.LevelWarn}))
	stop(t, start(t, dir, o))
	return regexp.MustCompile(`.*event="volatile file system".*\n`).ReplaceAllString(text.String(), "") // The directory may be on tmpfs.
}

// TestTakeOver_BackFromKafka: a topic gets what Kafka has changed meanwhile, and other topics keep
// what was set here. A new rule is named at each start until it is taken.
func TestTakeOver_BackFromKafka(t *testing.T) {
	dir, o := kafkaNode(t)
	o.NodeID, o.Access = new(3), broker.AccessOptions{Enforce: true, AllowWithoutRule: true}
	b := start(t, dir, o)
	alterConfig(t, connect(t, b), kmsg.ConfigResourceTypeTopic, "orders", kmsg.IncrementalAlterConfigOpSet, "retention.ms", "7200000")
	stop(t, b)
	appendMetadata(t, o.Store.MetadataDir, "\x01\x04\x00\x02\x07clicks\x0fcleanup.policy\x08compact\x00",
		"\x01\x12\x00sixteen bytes id\x02\x07orders\x03\x08User:hr\x02*\x03\x03\x00")
	for range 2 {
		if text := said(t, dir, o); !strings.Contains(text, "Kafka has changed ACLs") {
			t.Errorf("the log has %q", text)
		}
	}
	b = start(t, dir, o)
	if clicks, orders := inEffect(t, b.Store(), "clicks"), inEffect(t, b.Store(), "orders"); clicks.Delete || orders.RetentionAge != 2*time.Hour {
		t.Errorf("clicks has %+v, orders %+v", clicks, orders)
	}
	stop(t, b)
	o.TakeOver = oncelog.TakeOverForce
	b = start(t, dir, o)
	if got := answer[*kmsg.MetadataResponse](t, connect(t, b), &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("orders")}}}).Topics[0].ErrorCode; got != 29 {
		t.Errorf("code %d, want 29", got)
	}
	stop(t, b)
	if o.TakeOver = oncelog.TakeOverAuto; said(t, dir, o) != "" {
		t.Error(said(t, dir, o))
	}
}

// appendMetadata appends records to the metadata log of the Kafka node.
func appendMetadata(t *testing.T, dir string, values ...string) {
	path := filepath.Join(dir, kraft.Dir, "00000000000000000000.log")
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	var last batch.Batch
	for rest := content; len(rest) > 0; rest = rest[len(last):] {
		if last, err = batch.Parse(rest); err != nil {
			t.Fatal(err)
		}
	}
	var w batch.Builder
	w.Reset(nil, batch.Plain)
	for _, value := range values {
		w.Add(0, nil, []byte(value))
	}
	next, err := w.Finish()
	if err != nil {
		t.Fatal(err)
	}
	binary.BigEndian.PutUint64(next, uint64(last.LastOffset()+1))
	if err := os.WriteFile(path, append(content, next...), 0o600); err != nil {
		t.Fatal(err)
	}
}

// TestStart_RulesLostByRepair: the broker does not start open, and one closed start reports the loss.
func TestStart_RulesLostByRepair(t *testing.T) {
	dir, o := t.TempDir(), broker.Options{Access: broker.AccessOptions{Enforce: true, AllowWithoutRule: true}}
	stop(t, start(t, dir, o))
	err := os.WriteFile(filepath.Join(dir, "oncelog.manifest"), []byte("overwritten"), 0o600)
	if _, errRepair := oncelog.Repair(t.Context(), dir, oncelog.RepairOptions{Apply: true}); err != nil || errRepair != nil {
		t.Fatal(err, errRepair)
	}
	if b, err := broker.Start(dir, o); err == nil {
		stop(t, b)
		t.Fatal("it starts without the rules")
	} else if !errors.Is(err, oncelog.ErrInvalidOptions) {
		t.Fatal(err)
	}
	if text := said(t, dir, broker.Options{Access: broker.AccessOptions{Enforce: true}}); !strings.Contains(text, "ACLs and users are lost") {
		t.Errorf("the log has %q", text)
	}
	if text := said(t, dir, o); text != "" {
		t.Errorf("the next start logs %q", text)
	}
}

// TestTakeOver_OtherNodeID: options with the id of another node say nothing about this one's retention.
func TestTakeOver_OtherNodeID(t *testing.T) {
	dir, o := kafkaNode(t)
	for _, id := range []int{1, 3} {
		o.NodeID = &id
		b := start(t, dir, o)
		if clicks := inEffect(t, b.Store(), "clicks"); (clicks.RetentionAge > 0) != (id == 3) {
			t.Errorf("with id %d clicks has %+v", id, clicks)
		}
		stop(t, b)
	}
}
