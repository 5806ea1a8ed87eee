package bare

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
)

// order asks a follower to store the Size bytes that follow it, or to reset its journal if there are none.
// The follower confirms with one byte.
type order struct{ Size, Partitions uint32 }

func (o order) apply(j journal, blocks []byte) error {
	if o.Size == 0 {
		return j.reset(int(o.Partitions))
	}
	return j.store(blocks)
}

// leader is a journal whose followers, if it has any, repeat all that it does.
type leader struct {
	local     fresh
	addresses []string
	followers []net.Conn // are connected for the first topic, when all of them run
}

func (l *leader) reset(partitions int) error {
	for _, address := range l.addresses[len(l.followers):] {
		c, err := net.Dial("tcp", address)
		if err != nil {
			return err
		}
		l.followers = append(l.followers, c)
	}
	return l.replicate(order{Partitions: uint32(partitions)}, nil)
}

func (l *leader) store(blocks []byte) error {
	return l.replicate(order{Size: uint32(len(blocks))}, blocks)
}

// replicate sends an order, applies it while the followers do, and waits for all of them.
func (l *leader) replicate(o order, blocks []byte) error {
	for _, c := range l.followers {
		if err := binary.Write(c, binary.BigEndian, o); err != nil {
			return err
		}
		if _, err := c.Write(blocks); err != nil {
			return err
		}
	}
	if err := o.apply(&l.local, blocks); err != nil {
		return err
	}
	for _, c := range l.followers {
		if _, err := io.ReadFull(c, make([]byte, 1)); err != nil {
			return fmt.Errorf("wait for the follower %v: %w", c.RemoteAddr(), err)
		}
	}
	return nil
}

// ServeFollower runs a server that stores the groups of one server of ServeFsync. It answers clients only so that
// they can tell that it runs.
func ServeFollower(o Options) error {
	g, err := newGroup()
	if err != nil {
		return err
	}
	l, err := net.Listen("tcp", o.PeerAddress)
	if err != nil {
		return err
	}
	defer l.Close()
	failed := make(chan error)
	go acceptAll(l, func(c net.Conn) error { return follow(c, &fresh{dir: o.Dir}, g.data) }, failed)
	return serve(o.Address, &cache{dir: o.Dir}, failed)
}

// follow applies and confirms orders. It returns only after an error.
func follow(c net.Conn, j journal, buffer []byte) error {
	for {
		var o order
		if err := binary.Read(c, binary.BigEndian, &o); err != nil {
			return err
		}
		if o.Size > groupBytes {
			return fmt.Errorf("a group has %d bytes, want at most %d", o.Size, groupBytes)
		}
		if _, err := io.ReadFull(c, buffer[:o.Size]); err != nil {
			return err
		}
		if err := o.apply(j, buffer[:o.Size]); err != nil {
			return err
		}
		if _, err := c.Write([]byte{0}); err != nil {
			return err
		}
	}
}
