package main

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// network has a namespace for each node. Their links lead to a bridge in the namespace of this process, where the
// clients are.
type network struct {
	dir string // has a file for each namespace
}

// hostOf returns the address of a node.
func hostOf(node int) string { return fmt.Sprint("10.0.0.", node) }

const clientHost = "10.0.0.254"

// portOf returns the name of the bridge's end of a node's link.
func portOf(node int) string { return fmt.Sprint("node", node) }

func (n network) namespace(node int) string { return filepath.Join(n.dir, fmt.Sprint("net", node)) }

// inside returns a command line that runs another one in the namespace of a node.
func (n network) inside(node int, words ...string) []string {
	return slices.Concat([]string{"nsenter", "--net=" + n.namespace(node)}, words)
}

// checkIsolated returns an error unless this process has a network namespace in which nothing is up.
func checkIsolated() error {
	devices, err := net.Interfaces()
	if err != nil {
		return err
	}
	if slices.ContainsFunc(devices, func(d net.Interface) bool { return d.Flags&net.FlagUp != 0 }) {
		return errors.New("the network namespace is not new: unset " + groupVariable)
	}
	return nil
}

// create creates the bridge, the namespaces and the links.
func (n network) create() error {
	commands := [][]string{
		strings.Fields("ip link add hub type bridge"),
		strings.Fields("ip address add " + clientHost + "/24 dev hub"),
		strings.Fields("ip link set hub up"),
	}
	for node := 1; node <= nodes; node++ {
		if err := os.WriteFile(n.namespace(node), nil, 0o600); err != nil {
			return err
		}
		commands = append(commands,
			[]string{"unshare", "--net=" + n.namespace(node), "true"},
			[]string{"ip", "link", "add", portOf(node), "type", "veth", "peer", "name", "eth0", "netns", n.namespace(node)},
			[]string{"ip", "link", "set", portOf(node), "master", "hub", "up"},
			n.inside(node, "ip", "address", "add", hostOf(node)+"/24", "dev", "eth0"),
			n.inside(node, "ip", "link", "set", "eth0", "up"),
			n.inside(node, "ip", "link", "set", "lo", "up"),
		)
	}
	return runTools(commands...)
}

// limit sets the bytes per second of all links, in each direction. The burst takes the largest packet that the kernel
// segments late, and the queue is as long as one of a millisecond at a hundred times the rate.
func (n network) limit(rate int64) error {
	tbf := func(device string) []string {
		return strings.Fields(fmt.Sprintf("tc qdisc replace dev %s root tbf rate %dbit burst 96kb latency 100ms", device, 8*rate))
	}
	for node := 1; node <= nodes; node++ {
		if err := runTools(tbf(portOf(node)), n.inside(node, tbf("eth0")...)); err != nil {
			return err
		}
	}
	return nil
}
