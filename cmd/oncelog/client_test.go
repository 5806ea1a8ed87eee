package main

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/broker/brokertest"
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
	got, err := runClient(nil, "consume", "--server", b.Addr(), "--topic", "t", "--isolation", "read_committed", "--format", "%v.")
	if got != "committed." || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
}

// TestConsume_FollowAddedPartition: --follow prints the records of a partition that is added
// meanwhile.
func TestConsume_FollowAddedPartition(t *testing.T) {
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
			_, err := s.Append(t.Context(), oncelog.TopicPartition{Topic: "t", Index: 4}, built(t, 0, nil, "new"), oncelog.AppendOptions{})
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
	if err := context.Cause(ctx); !strings.Contains(err.Error(), "did not answer within 3s (--timeout)\nRecords sent: 2") {
		t.Error(err)
	}
}

func TestClient_SilentServer(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	mustSucceed(t, err)
	defer l.Close()
	if _, err := runClient(nil, "topic", "list", "--server", l.Addr().String(), "--timeout", "100ms"); !strings.Contains(fmt.Sprint(err), "did not answer within 100ms") {
		t.Error(err)
	}
}

// TestClient_Security connects with certificates on both sides and a password.
func TestClient_Security(t *testing.T) {
	store, file := filepath.Join(t.TempDir(), "store.pem"), filepath.Join(t.TempDir(), "client.properties")
	mustSucceed(t, os.WriteFile(store, pemFile(t, 1), 0o600))
	key, trust := "ssl.keystore.type=PEM\nssl.keystore.location="+store+"\n", "ssl.truststore.type=PEM\nssl.truststore.location="+store+"\n"
	s, err := configure(t, key+trust+"log.dir=/a\nlisteners=SASL_SSL://127.0.0.1:0\nssl.client.auth=required\noncelog.user.alice=a secret", nil)
	mustSucceed(t, err)
	b, err := broker.Start("", s.options)
	mustSucceed(t, err)
	defer b.Close(context.Background())
	const login = "sasl.username=alice\nsasl.password=a secret\nsasl.mechanism="
	const jaas = `sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="alice" password="a secret";`
	for properties, want := range map[string]string{
		key + trust + login + "PLAIN":                         "",
		key + trust + login + "SCRAM-SHA-256":                 "",
		key + trust + jaas + "\nsasl.mechanism=SCRAM-SHA-512": "",
		key + trust + login + "PLAIN\nsasl.password=wrong":    "SASL_AUTHENTICATION_FAILED",
		key + trust + login + "GSSAPI":                        "want PLAIN",
		key + trust:                                           "password is missing",
		key + login + "PLAIN":                                 "unknown authority",
		key + trust + login + "PLAIN\nsecurity.protocol=TLS":  "want PLAINTEXT",
	} {
		mustSucceed(t, os.WriteFile(file, []byte("security.protocol=SASL_SSL\nbootstrap.servers="+b.Addr()+"\n"+properties), 0o600))
		_, err := runClient(nil, "topic", "list", "--client-config", file)
		if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s\ngives %v, want %q", properties, err, want)
		}
	}
}
