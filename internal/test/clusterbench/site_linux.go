package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/oncelog/oncelog/internal/test/serveproc"
)

const (
	nodes      = 3
	clientPort = ":9092"
	nodePort   = ":9191"
	// rack has all nodes and clients, so that the followers serve consumers.
	rack = "all"
	// foundingTime limits the wait for a new cluster.
	foundingTime = time.Minute
)

// hardware is what each node has, in bytes per second.
type hardware struct{ linkBytes, diskBytes int64 }

// bound returns the most bytes per second that a cluster can take.
func (h hardware) bound() float64 { return min(float64(h.linkBytes)/(nodes-1), float64(h.diskBytes)) }

// site is what all rounds share.
type site struct {
	dir     string // a file system in memory
	group   controlGroup
	network network
}

// newSite mounts a file system below a directory, and creates the network.
func newSite(group controlGroup, parent string) (*site, error) {
	if err := checkIsolated(); err != nil {
		return nil, err
	}
	if err := group.enter(); err != nil {
		return nil, err
	}
	dir, err := filepath.Abs(filepath.Join(parent, "trial-cluster"))
	if err != nil {
		return nil, err
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprint("size=", nodes*diskBytes)); err != nil {
		return nil, fmt.Errorf("mount %s: %w", dir, err)
	}
	s := &site{dir: dir, group: group, network: network{dir}}
	if err := s.network.create(); err != nil {
		return nil, errors.Join(err, s.close())
	}
	return s, nil
}

// close unmounts the file system, and so releases the namespaces of the nodes.
func (s *site) close() error {
	if err := unix.Unmount(s.dir, unix.MNT_DETACH); err != nil {
		return fmt.Errorf("unmount %s: %w", s.dir, err)
	}
	return os.Remove(s.dir)
}

// round founds a cluster, and returns the bytes per second at which it takes a load.
func (s *site) round(ctx context.Context, program string, h hardware, l load) (rate float64, err error) {
	if err := s.network.limit(h.linkBytes); err != nil {
		return 0, err
	}
	c := &cluster{site: s, program: program, dir: filepath.Join(s.dir, "round")}
	defer func() {
		if err != nil && ctx.Err() == nil {
			err = fmt.Errorf("%w%s", err, c.logs())
		}
		err = errors.Join(err, c.close())
	}()
	if err := c.start(ctx, h); err != nil {
		return 0, err
	}
	return l.run(ctx, c.disks, h)
}

// cluster is the nodes of one round.
type cluster struct {
	site      *site
	program   string
	dir       string
	disks     []*disk
	processes []*serveproc.Process
}

// clientAddresses returns the addresses at which the nodes serve clients.
func clientAddresses() (list []string) {
	for node := 1; node <= nodes; node++ {
		list = append(list, hostOf(node)+clientPort)
	}
	return list
}

// start starts the nodes, and waits until they are in sync.
func (c *cluster) start(ctx context.Context, h hardware) error {
	if err := os.Mkdir(c.dir, 0o700); err != nil {
		return err
	}
	key, err := exec.CommandContext(ctx, c.program, "cluster", "key").Output()
	if err != nil {
		return fmt.Errorf("%s cluster key: %w", c.program, err)
	}
	if err := os.WriteFile(c.keyFile(), key, 0o600); err != nil {
		return err
	}
	for node := 1; node <= nodes; node++ {
		if err := c.startNode(node, h); err != nil {
			return fmt.Errorf("start node %d: %w", node, err)
		}
	}
	status := exec.CommandContext(ctx, c.program, "cluster", "status", "--wait", "--timeout", foundingTime.String(),
		"--server", strings.Join(clientAddresses(), ","))
	status.Env = []string{} // The user's variables and profiles are for other brokers.
	serveproc.EndWithParent(status)
	if out, err := status.CombinedOutput(); err != nil {
		return fmt.Errorf("wait for the cluster: %w: %s", err, out)
	}
	return nil
}

func (c *cluster) keyFile() string { return filepath.Join(c.dir, "key.pem") }

func (c *cluster) startNode(node int, h hardware) error {
	home := filepath.Join(c.dir, fmt.Sprint(node))
	if err := os.Mkdir(home, 0o700); err != nil {
		return err
	}
	d, err := newDisk(home, c.site.group, h.diskBytes)
	c.disks = append(c.disks, d)
	if err != nil {
		return err
	}
	var peers []string
	for peer := 1; peer <= nodes; peer++ {
		peers = append(peers, fmt.Sprintf("%d=%s%s", peer, hostOf(peer), nodePort))
	}
	words := c.site.network.inside(node, c.program, "serve", "--data", filepath.Join(d.Dir(), "data"),
		"--listen", hostOf(node)+clientPort, "--node", fmt.Sprint(node), "--cluster", strings.Join(peers, ","),
		"--cluster-key", c.keyFile())
	serve := exec.Command(words[0], words[1:]...)
	serve.Env = []string{"KAFKA_BROKER_RACK=" + rack}
	p, err := serveproc.Start(serve, filepath.Join(home, "log"))
	if err != nil {
		return err
	}
	c.processes = append(c.processes, p)
	return nil
}

// logs returns the last output of each node.
func (c *cluster) logs() (text string) {
	for i, p := range c.processes {
		text += fmt.Sprintf("\nThe output of node %d ends with:\n%s", i+1, p.Tail())
	}
	return text
}

// close kills the nodes, and removes their disks.
func (c *cluster) close() (err error) {
	for _, p := range c.processes {
		p.Kill()
	}
	for _, d := range c.disks {
		err = errors.Join(err, d.close())
	}
	if err != nil {
		return err
	}
	return os.RemoveAll(c.dir)
}
