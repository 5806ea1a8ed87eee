package clusterchaos

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// cut is how the link from one node to another one fails.
type cut string

const (
	whole   cut = ""
	stalled cut = "stalled" // connections that the first node dials hang, and continue later
	reset   cut = "reset"   // they are closed
	muted   cut = "muted"   // no byte of the first node arrives, also on connections that the other one dials
)

// links are the proxies through which the nodes reach each other.
type links struct {
	pids func() map[int]int // of the running nodes
	fail func(error)
	work sync.WaitGroup // ends after close
	line line

	mu        sync.Mutex
	changed   *sync.Cond
	cuts      map[[2]int]cut // by the nodes from and to
	open      map[net.Conn][2]int
	listeners []net.Listener
	closed    bool
}

func newLinks(pids func() map[int]int, fail func(error)) *links {
	l := &links{pids: pids, fail: fail, cuts: map[[2]int]cut{}, open: map[net.Conn][2]int{}}
	l.changed = sync.NewCond(&l.mu)
	return l
}

// listen starts the proxy of a node.
func (l *links) listen(node int, address, target string) error {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	l.listeners = append(l.listeners, listener)
	l.work.Go(func() {
		for {
			c, err := listener.Accept()
			if err != nil {
				return
			}
			l.work.Go(func() { l.serve(c, node, target) })
		}
	})
	return nil
}

func (l *links) serve(in net.Conn, to int, target string) {
	defer in.Close()
	from, known := l.dialler(in)
	if !known {
		return
	}
	link := [2]int{from, to}
	l.mu.Lock()
	l.open[in] = link
	l.mu.Unlock()
	defer func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.open, in)
	}()
	if !l.pass(link, link) {
		return
	}
	out, err := net.DialTimeout("tcp", target, 5*time.Second)
	if err != nil {
		return
	}
	l.work.Go(func() { l.forward(in, out, link, [2]int{to, from}) })
	l.forward(out, in, link, link)
}

// forward copies one direction of a connection. Its end is delayed like its bytes.
func (l *links) forward(dst, src net.Conn, link, direction [2]int) {
	if l.line.joins(link) {
		dst = l.line.delay(dst, &l.work)
	}
	defer dst.Close()
	b := make([]byte, 32<<10)
	for {
		n, err := src.Read(b)
		if !l.pass(link, direction) || err != nil {
			return
		}
		if _, err := dst.Write(b[:n]); err != nil {
			return
		}
	}
}

// pass waits until bytes may go in a direction, and reports whether the connection may stay.
func (l *links) pass(link, direction [2]int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for !l.closed && (l.cuts[link] == stalled || l.cuts[direction] == muted) {
		l.changed.Wait()
	}
	return !l.closed && l.cuts[link] != reset
}

func (l *links) set(from, to int, how cut) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cuts[[2]int{from, to}] = how
	for c, link := range l.open {
		if l.cuts[link] == reset {
			_ = c.Close() // it may be closed
		}
	}
	l.changed.Broadcast()
}

func (l *links) mend() {
	l.mu.Lock()
	defer l.mu.Unlock()
	clear(l.cuts)
	l.changed.Broadcast()
}

// close is called when the nodes have ended.
func (l *links) close() {
	l.mu.Lock()
	l.closed = true
	l.changed.Broadcast()
	l.mu.Unlock()
	for _, listener := range l.listeners {
		_ = listener.Close() // nothing is written to it
	}
	l.work.Wait()
}

// dialler returns the node whose process has the other end of a connection. All nodes dial the same
// address from the same host, and their bytes are encrypted.
func (l *links) dialler(c net.Conn) (node int, known bool) {
	inode, err := otherEnd(c)
	if errors.Is(err, unix.ENOENT) { // it is closed
		return 0, false
	} else if err != nil {
		l.fail(fmt.Errorf("find the socket of a node: %w", err))
		return 0, false
	}
	socket := fmt.Sprintf("socket:[%d]", inode)
	for node, pid := range l.pids() {
		dir := fmt.Sprintf("/proc/%d/fd/", pid)
		files, _ := os.ReadDir(dir) // the process may have ended
		for _, f := range files {
			if name, err := os.Readlink(dir + f.Name()); err == nil && name == socket {
				return node, true
			}
		}
	}
	return 0, false
}

// otherEnd returns the inode of the socket that has dialled c; see sock_diag(7). To read all of
// /proc/net/tcp instead takes longer on a busy machine than a node waits.
func otherEnd(c net.Conn) (inode uint32, err error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return 0, err
	}
	defer unix.Close(fd)
	from, to, host := c.RemoteAddr().(*net.TCPAddr), c.LocalAddr().(*net.TCPAddr), binary.NativeEndian
	b := make([]byte, unix.NLMSG_HDRLEN+56, 1024) // a header, and an inet_diag_req_v2
	host.PutUint32(b, uint32(len(b)))
	host.PutUint16(b[4:], unix.SOCK_DIAG_BY_FAMILY)
	host.PutUint16(b[6:], unix.NLM_F_REQUEST)
	body := b[unix.NLMSG_HDRLEN:cap(b)]
	body[0], body[1] = unix.AF_INET, unix.IPPROTO_TCP
	binary.BigEndian.PutUint16(body[8:], uint16(from.Port))
	binary.BigEndian.PutUint16(body[10:], uint16(to.Port))
	copy(body[12:], from.IP.To4())
	copy(body[28:], to.IP.To4())
	host.PutUint64(body[48:], 1<<64-1) // no cookie
	if _, err := unix.Write(fd, b); err != nil {
		return 0, err
	}
	if _, err := unix.Read(fd, b[:cap(b)]); err != nil {
		return 0, err
	}
	if host.Uint16(b[4:]) == unix.NLMSG_ERROR {
		return 0, unix.Errno(-int32(host.Uint32(body)))
	}
	return host.Uint32(body[68:]), nil // of an inet_diag_msg
}
