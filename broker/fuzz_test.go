package broker

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net"
	"reflect"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
)

// FuzzRequest applies any bytes as a request. The broker must not panic or hang.
func FuzzRequest(f *testing.F) {
	b, err := Start("", Options{AutoCreateTopics: true})
	if err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() { _ = b.Close(context.Background()) }) // what the bytes did to the store does not matter
	formatter := new(kmsg.RequestFormatter)
	for key, a := range b.apis {
		for version := a.min; version <= a.max; version++ {
			req := kmsg.RequestForKey(key)
			req.SetVersion(version)
			f.Add(formatter.AppendRequest(nil, req, 1)[4:])
			if version == a.max { // with an element in every list
				fill(reflect.ValueOf(req).Elem(), "orders", oncelog.TopicID{}, version)
				f.Add(formatter.AppendRequest(nil, req, 1)[4:])
			}
		}
	}
	f.Fuzz(func(t *testing.T, frame []byte) {
		client, server := net.Pipe()
		go func() { _, _ = io.Copy(io.Discard, client) }() // ends when the other end is closed
		c := newConn(b, b.listeners[0], server)
		_ = c.serveRequest(bufio.NewReader(bytes.NewReader(append(binary.BigEndian.AppendUint32(nil, uint32(len(frame))), frame...)))) // most are refused
		c.cancel()
		c.drain()
		c.close()
	})
}
