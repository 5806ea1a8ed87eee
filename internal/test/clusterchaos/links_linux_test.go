package clusterchaos

import (
	"fmt"
	"net"
	"os"
	"strings"
	"sync"
	"time"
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
	work sync.WaitGroup     // ends after close

	mu        sync.Mutex
	changed   *sync.Cond
	cuts      map[[2]int]cut // by the nodes from and to
	open      map[net.Conn][2]int
	listeners []net.Listener
	closed    bool
}

func newLinks(pids func() map[int]int) *links {
	l := &links{pids: pids, cuts: map[[2]int]cut{}, open: map[net.Conn][2]int{}}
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
	table, _ := os.ReadFile("/proc/net/tcp") // without it the node dials again
	local, remote := fmt.Sprintf(":%04X", c.RemoteAddr().(*net.TCPAddr).Port), fmt.Sprintf(":%04X", c.LocalAddr().(*net.TCPAddr).Port)
	socket := ""
	for line := range strings.Lines(string(table)) {
		if !strings.Contains(line, local) {
			continue
		}
		if f := strings.Fields(line); len(f) > 9 && strings.HasSuffix(f[1], local) && strings.HasSuffix(f[2], remote) {
			socket = "socket:[" + f[9] + "]"
		}
	}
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
