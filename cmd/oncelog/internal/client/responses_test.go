package client

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// replayedConn returns prepared bytes in pieces of a fixed size.
type replayedConn struct {
	net.Conn
	responses bytes.Buffer
	piece     int
}

func (c *replayedConn) Write(b []byte) (int, error) { return len(b), nil }
func (c *replayedConn) Read(b []byte) (int, error)  { return c.responses.Read(b[:min(len(b), c.piece)]) }

// TestExplain_PipelinedResponses checks that the messages are found however the responses are split into reads.
func TestExplain_PipelinedResponses(t *testing.T) {
	responses := []kmsg.Response{
		&kmsg.FetchResponse{Version: 12, ErrorCode: kerr.FetchSessionIDNotFound.Code},
		&kmsg.ProduceResponse{Version: 8, Topics: []kmsg.ProduceResponseTopic{{Partitions: []kmsg.ProduceResponseTopicPartition{{
			ErrorCode: kerr.InvalidRecord.Code, ErrorMessage: new("records were rejected"),
			ErrorRecords: []kmsg.ProduceResponseTopicPartitionErrorRecord{{ErrorMessage: new("no key")}},
		}}}}},
		&kmsg.ShareFetchResponse{Version: 1, Topics: []kmsg.ShareFetchResponseTopic{{Partitions: []kmsg.ShareFetchResponseTopicPartition{{
			ErrorCode: kerr.KafkaStorageError.Code, ErrorMessage: new("the disk is full"),
			AcknowledgeErrorCode: kerr.InvalidRecordState.Code, AcknowledgeErrorMessage: new("the lock has expired"),
		}}}}},
	}
	for _, piece := range []int{1, 3, 8, 21, 1 << 10} {
		f, replayed := &Flags{Timeout: time.Hour}, &replayedConn{piece: piece}
		c := &observedConn{Conn: replayed, observers: []Observer{f.causes.observe}, asked: map[uint32]kmsg.Response{}}
		for id, r := range responses {
			request := kmsg.RequestForKey(r.Key())
			request.SetVersion(r.GetVersion())
			if _, err := c.Write(new(kmsg.RequestFormatter).AppendRequest(nil, request, int32(id))); err != nil {
				t.Fatal(err)
			}
			body := binary.BigEndian.AppendUint32(nil, uint32(id))
			if r.IsFlexible() {
				body = append(body, 0)
			}
			body = r.AppendTo(body)
			replayed.responses.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...))
		}
		sent := bytes.Clone(replayed.responses.Bytes())
		if got, err := io.ReadAll(c); err != nil || !bytes.Equal(got, sent) {
			t.Fatalf("pieces of %d: the responses have changed: %v", piece, err)
		}
		for code, added := range map[*kerr.Error]string{
			kerr.InvalidRecord:      " (the broker says: records were rejected: no key)",
			kerr.InvalidRecordState: " (the broker says: the lock has expired)",
			kerr.InvalidConfig:      "",
		} {
			err := fmt.Errorf("send: %w", code)
			if got := f.Explain(f.Explain(err)).Error(); got != err.Error()+added {
				t.Errorf("pieces of %d: got %s, want the addition %q", piece, got, added)
			}
		}
		const timedOut = "the broker did not answer within 1h0m0s (--timeout), or only with errors that may pass; " +
			"the last one was KAFKA_STORAGE_ERROR: the disk is full"
		if got := f.TimedOut().Error(); got != timedOut {
			t.Errorf("pieces of %d: got %s", piece, got)
		}
	}
}

func TestTimedOut_NamesOnlyWhatWasObserved(t *testing.T) {
	f := &Flags{Timeout: time.Hour}
	var refusal error
	dial := f.causes.watch(func(context.Context, string, string) (net.Conn, error) { return nil, refusal })
	for _, c := range []struct {
		refusal error
		want    string
	}{
		{&net.OpError{Op: "dial", Err: errors.New("connect: connection refused")}, "; cannot connect to advertised:9092: connection refused"},
		{nil, ""},
	} {
		refusal = c.refusal
		_, _ = dial(t.Context(), "tcp", "advertised:9092")
		if got := f.TimedOut().Error(); got != "the broker did not answer within 1h0m0s (--timeout)"+c.want {
			t.Errorf("after %v: %s", c.refusal, got)
		}
	}
}
