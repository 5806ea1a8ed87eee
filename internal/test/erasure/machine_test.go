package erasure

import (
	"bytes"
	"context"
	"fmt"
	"path/filepath"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/cluster/node"
	"github.com/oncelog/oncelog/internal/vfs"
)

const (
	dir = "data"
	// portionBytes is the size from which batches are written once. The real one would only make the files larger.
	portionBytes = 4 << 10
)

// machine is a disk with a plain store or a node of a cluster.
type machine struct {
	files   *vfs.Mem
	options oncelog.Options
	number  int32
	network *network // nil: it has a plain store

	// These are nil while it is down.
	plain *oncelog.Store
	node  *node.Node

	due        time.Time // when the value must have left its files; zero: it has not removed the value yet
	isSearched bool
}

// newMachines returns the machines of so many nodes, or for 0 that of a plain store. They are down.
func newMachines(nodes int, o oncelog.Options) (machines []*machine) {
	var n *network
	if nodes > 0 {
		n = newNetwork(nodes)
	}
	for number := range int32(max(nodes, 1)) {
		m := &machine{files: vfs.NewMem(), options: o, number: number, network: n}
		m.files.SetTuning(vfs.Tuning{PortionBytes: portionBytes})
		machines = append(machines, m)
	}
	return machines
}

func (m *machine) String() string {
	if m.network == nil {
		return "the store"
	}
	return fmt.Sprint("node ", m.number)
}

func (m *machine) start() (err error) {
	o := m.options
	o.FS = m.files
	if m.network == nil {
		m.plain, err = oncelog.Open(dir, o)
	} else {
		m.node, err = node.Open(dir, node.Options{Node: m.number, Peers: m.network.peers, Transport: m.network.newPort(m.number), Store: o})
	}
	return err
}

// kill keeps the files as they are at this instant.
func (m *machine) kill() {
	synctest.Wait()
	if m.network != nil {
		m.network.disconnect(m.number)
	}
	m.files = m.files.KillClone()
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	_ = m.close(ended) // It only ends the goroutines, which work on the old files.
}

func (m *machine) close(ctx context.Context) error {
	plain, node := m.plain, m.node
	m.plain, m.node = nil, nil
	if plain != nil {
		return plain.Close(ctx)
	}
	defer m.network.disconnect(m.number)
	return node.Close(ctx)
}

func (m *machine) runs() bool { return m.plain != nil || m.node != nil }

// role returns the role of the machine, or nil. A plain store leads.
func (m *machine) role() *node.Role {
	switch {
	case m.plain != nil:
		return &node.Role{Store: m.plain, Leads: true}
	case m.node != nil:
		return m.node.Role()
	}
	return nil
}

// store returns the store of the machine, or nil if it has no role.
func (m *machine) store() *oncelog.Store {
	if role := m.role(); role != nil {
		return role.Store
	}
	return nil
}

func (m *machine) leads() bool {
	role := m.role()
	return role != nil && role.Leads
}

func (m *machine) isInSync() bool {
	return m.role() != nil && (m.node == nil || m.node.Status().AllInSync())
}

// filesWith returns the files below a directory that contain a text, whatever their names.
func filesWith(fsys vfs.FS, dir, text string) (names []string, err error) {
	entries, err := fsys.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	for _, entry := range entries {
		name := filepath.Join(dir, entry.Name())
		if entry.IsDir() {
			below, err := filesWith(fsys, name, text)
			if err != nil {
				return nil, err
			}
			names = append(names, below...)
			continue
		}
		content, err := vfs.ReadFile(fsys, name, 1<<30)
		if err != nil {
			return nil, err
		}
		if bytes.Contains(content, []byte(text)) {
			names = append(names, name)
		}
	}
	return names, nil
}
