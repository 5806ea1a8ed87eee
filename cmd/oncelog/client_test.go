package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/broker/brokertest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/internal/test/port"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/log"
)

// runClient runs a command line, and returns its output.
func runClient(in io.Reader, args ...string) (string, error) {
	var out strings.Builder
	root := newRootCommand()
	root.SetArgs(args)
	root.SetIn(in)
	root.SetOut(&out)
	root.SetErr(io.Discard)
	err := root.Execute()
	return out.String(), err
}

func mustSucceed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// TestConsume_RemoteEndsBehindAbortedRecord: the last record below the last stable offset is
// aborted, and its marker is above that offset.
func TestConsume_RemoteEndsBehindAbortedRecord(t *testing.T) {
	sample.Slow(t)
	b := brokertest.Start(t, "t")
	begin := func(id string) *oncelog.Txn {
		p, err := b.Store().NewProducer(t.Context(), oncelog.ProducerOptions{TransactionalID: id, Linger: -1})
		mustSucceed(t, err)
		tx, err := p.Begin(t.Context())
		mustSucceed(t, err)
		_, err = tx.Send(t.Context(), "t", oncelog.Message{Value: []byte(id)})
		mustSucceed(t, err)
		return tx
	}
	mustSucceed(t, begin("committed").Commit(t.Context()))
	aborted := begin("aborted")
	begin("ongoing")
	mustSucceed(t, aborted.Abort(t.Context()))
	got, err := runClient(nil, "consume", "--server", b.Addr(), "--topic", "t", "--format", "%v.")
	if got != "committed." || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
}

// TestConsume_FollowAddedPartition: --follow prints the records of a partition that is added
// meanwhile.
func TestConsume_FollowAddedPartition(t *testing.T) {
	sample.Slow(t)
	for _, from := range []string{"broker", "directory"} {
		t.Run(from, func(t *testing.T) {
			source := t.TempDir()
			var s *oncelog.Store
			if from == "broker" {
				b := brokertest.Start(t, "t")
				s, source = b.Store(), "--server="+b.Addr()
			} else {
				s = openedStore(t, source, oncelog.DurabilityOS)
				defer func() { mustSucceed(t, s.Close(t.Context())) }()
				mustSucceed(t, s.CreateTopic(t.Context(), "t", oncelog.TopicConfig{}))
			}
			written(t, s, "old")
			f := startFollow(t, source, "--topic", "t", "--max", "2")
			f.want(t, "old")
			mustSucceed(t, s.AddPartitions(t.Context(), "t", 5))
			_, err := s.Append(t.Context(), oncelog.TopicPartition{Topic: "t", Index: 4}, clitest.Built(t, 0, nil, "new"), oncelog.AppendOptions{})
			mustSucceed(t, err)
			f.want(t, "new")
			f.wantEnd(t, 0)
		})
	}
}

// TestProduce_BrokerGone: the command ends although its input does not.
func TestProduce_BrokerGone(t *testing.T) {
	b, err := broker.Start("", broker.Options{})
	mustSucceed(t, err)
	mustSucceed(t, b.Store().CreateTopic(t.Context(), "t", oncelog.TopicConfig{}))
	p, err := b.Store().Find(oncelog.TopicPartition{Topic: "t"})
	mustSucceed(t, err)
	in, lines, err := os.Pipe()
	mustSucceed(t, err)
	defer lines.Close()
	ctx, ended := context.WithCancelCause(t.Context())
	go func() {
		_, err := runClient(in, "produce", "--server", b.Addr(), "--topic", "t", "--timeout", "3s")
		ended(err)
	}()
	fmt.Fprintln(lines, "first")
	mustSucceed(t, p.Wait(ctx, log.FrontierHighWatermark, 1))
	mustSucceed(t, b.Close(t.Context()))
	fmt.Fprintln(lines, "second")
	<-ctx.Done()
	if err := context.Cause(ctx); !strings.Contains(err.Error(), "did not answer within 3s") || !strings.Contains(err.Error(), "\nRecords sent: 2") {
		t.Error(err)
	}
}

// readerFunc is an io.Reader that calls a function.
type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(b []byte) (int, error) { return f(b) }

// TestProduce_AbortedBeforeCommit aborts the transaction after its record is stored, and then ends the input.
func TestProduce_AbortedBeforeCommit(t *testing.T) {
	b := brokertest.Start(t, "t")
	p, err := b.Store().Find(oncelog.TopicPartition{Topic: "t"})
	mustSucceed(t, err)
	abort := readerFunc(func([]byte) (int, error) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := p.Wait(ctx, log.FrontierHighWatermark, 1); err != nil {
			return 0, err
		}
		return 0, cmp.Or(b.Store().Transactions().Abort(ctx, "import"), io.EOF)
	})
	_, err = runClient(io.MultiReader(strings.NewReader("first\n"), abort),
		"produce", "--server", b.Addr(), "--topic", "t", "--partition", "0", "--transactional-id", "import")
	if !strings.Contains(fmt.Sprint(err), "\nNothing is committed. The transaction has timed out or was aborted") {
		t.Error(err)
	}
}

func TestClient_SilentServer(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	mustSucceed(t, err)
	defer l.Close()
	if _, err := runClient(nil, "topic", "list", "--server", l.Addr().String(), "--timeout", "2s"); !strings.Contains(fmt.Sprint(err), "did not answer within 2s") {
		t.Error(err)
	}
}

// The broker advertises a port that refuses connections, as with a wrong port mapping.
func TestClient_TimeoutNamesAdvertise(t *testing.T) {
	sample.Slow(t)
	t.Parallel()
	ports, err := port.Reserve(1)
	mustSucceed(t, err)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	mustSucceed(t, err)
	brokertest.StartWith(t, "", broker.Options{Listener: l, Advertise: ports[0].String()}, "t")
	for _, command := range []string{"consume", "produce"} {
		_, err := runClient(strings.NewReader("a\n"), command, "--server", l.Addr().String(), "--topic", "t", "--timeout", "2s")
		if err == nil || strings.Count(err.Error(), "check its --advertise") != 1 {
			t.Errorf("%s: %v", command, err)
		}
	}
}
