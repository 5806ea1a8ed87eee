// Command minibroker is a Kafka broker with idempotent producers and transactions, built on the
// public API of oncelog. The guide docs/how-to/build-a-broker.md explains it.
package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"
	"slices"
	"sync"
	"syscall"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
)

const requestBytesMax = 16 << 20

type api = kmsg.ApiVersionsResponseApiKey

// apis lists the supported versions. Most newer ones need topic ids or leader epochs.
var apis = []api{
	{ApiKey: kmsg.ApiVersions.Int16(), MaxVersion: 3},
	{ApiKey: kmsg.Metadata.Int16(), MinVersion: 1, MaxVersion: 6},
	{ApiKey: kmsg.FindCoordinator.Int16(), MaxVersion: 3},
	{ApiKey: kmsg.Produce.Int16(), MaxVersion: 12}, // Without version 0, kcat does not compress. Append refuses old formats.
	{ApiKey: kmsg.Fetch.Int16(), MinVersion: 4, MaxVersion: 11},
	{ApiKey: kmsg.ListOffsets.Int16(), MinVersion: 1, MaxVersion: 3},
	{ApiKey: kmsg.InitProducerID.Int16(), MaxVersion: 4},
	{ApiKey: kmsg.AddPartitionsToTxn.Int16(), MaxVersion: 3},
	{ApiKey: kmsg.EndTxn.Int16(), MaxVersion: 5},
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "minibroker:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) (err error) {
	if len(args) < 3 {
		return errors.New("usage: minibroker DIR HOST:PORT TOPIC [TOPIC...]")
	}
	store, err := oncelog.Open(args[0], oncelog.Options{}) // After a crash, Open recovers the directory.
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, store.Close(context.Background())) }()
	for _, topic := range args[2:] {
		if err := store.EnsureTopic(ctx, topic, oncelog.TopicConfig{Partitions: 3}); err != nil {
			return err
		}
	}
	listener, err := net.Listen("tcp", args[1])
	if err != nil {
		return err
	}
	fmt.Println("minibroker listens on", listener.Addr())
	ctx, cancel := context.WithCancel(ctx)
	context.AfterFunc(ctx, func() { listener.Close() })
	var sessions sync.WaitGroup
	defer func() { cancel(); sessions.Wait() }()
	for {
		conn, err := listener.Accept()
		if ctx.Err() != nil {
			return nil
		} else if err != nil {
			return err
		}
		sessions.Go(func() {
			defer conn.Close()
			defer context.AfterFunc(ctx, func() { conn.Close() })()
			var err error
			for s := (session{store, conn}); err == nil; {
				err = s.serveRequest(ctx) // One at a time, because responses must keep their order.
			}
			if err != io.EOF && ctx.Err() == nil {
				fmt.Fprintf(os.Stderr, "minibroker: closing the connection of %v: %v\n", conn.RemoteAddr(), err)
			}
		})
	}
}

// session serves one connection.
type session struct {
	store *oncelog.Store
	conn  net.Conn
}

// serveRequest reads a request and writes its response. After an error, the connection must be closed.
func (s session) serveRequest(ctx context.Context) error {
	var size uint32
	if err := binary.Read(s.conn, binary.BigEndian, &size); err != nil {
		return err
	} else if size > requestBytesMax {
		return fmt.Errorf("the request has %d bytes, and the limit is %d", size, requestBytesMax)
	}
	in := kbin.Reader{Src: make([]byte, size)}
	if _, err := io.ReadFull(s.conn, in.Src); err != nil {
		return err
	}
	key, version, correlationID, _ := in.Int16(), in.Int16(), in.Int32(), in.NullableString()
	var resp kmsg.Response
	switch {
	case slices.ContainsFunc(apis, func(a api) bool { return a.ApiKey == key && a.MinVersion <= version && version <= a.MaxVersion }):
		req := kmsg.RequestForKey(key)
		if req.SetVersion(version); req.IsFlexible() {
			kmsg.SkipTags(&in)
		}
		err := errors.Join(in.Complete(), req.ReadFrom(in.Src))
		if err == nil {
			resp, err = s.handle(ctx, req)
		}
		if resp == nil {
			return err
		}
		resp.SetVersion(version)
	case key == kmsg.ApiVersions.Int16(): // The client reads this in version 0, and asks again.
		resp = &kmsg.ApiVersionsResponse{ErrorCode: errorcode.UnsupportedVersion, ApiKeys: apis}
	default:
		return fmt.Errorf("version %d of %s is not supported", version, kmsg.NameForKey(key))
	}
	out := kbin.AppendInt32(make([]byte, 4), correlationID)
	if resp.IsFlexible() && key != kmsg.ApiVersions.Int16() {
		out = append(out, 0) // The header has no tagged fields.
	}
	out = resp.AppendTo(out)
	binary.BigEndian.PutUint32(out, uint32(len(out)-4))
	_, err := s.conn.Write(out)
	return err
}
