package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/oncelog/oncelog/bench/peers/internal/model"
)

// hardware is the slower hardware that the flags ask to model. Its zero value models nothing.
type hardware struct {
	flush     time.Duration
	bandwidth float64 // of the disk of each node, in MB/s
	roundTrip time.Duration
	inMemory  bool // a disk in memory takes the place of the real one
}

// memoryDiskBytes holds the largest round of one broker, and what the others keep between their rounds.
const memoryDiskBytes = 8 * roundBytes

func (h hardware) check(cluster bool) error {
	switch {
	case h.flush < 0 || h.roundTrip < 0 || !(h.bandwidth >= 0):
		return errors.New("-model-flush, -model-bandwidth and -model-round-trip must not be negative")
	case h.roundTrip > 0 && !cluster:
		return errors.New("-model-round-trip delays the traffic between nodes, so it needs -cluster")
	}
	return nil
}

// label describes the model, or is empty if there is none.
func (h hardware) label() string {
	var parts []string
	if h.flush > 0 {
		parts = append(parts, fmt.Sprintf("each flush takes %v longer", h.flush))
	}
	if h.bandwidth > 0 {
		parts = append(parts, fmt.Sprintf("flushes wait for a disk of %g MB/s", h.bandwidth))
	}
	if h.inMemory {
		parts = append(parts, "the data is on ext4 in memory")
	}
	if h.roundTrip > 0 {
		parts = append(parts, fmt.Sprintf("a round trip between nodes takes %v longer", h.roundTrip))
	}
	if parts == nil {
		return ""
	}
	return "MODEL, not real hardware: " + strings.Join(parts, "; ")
}

// mount puts the disk in memory on a directory, if the model has one.
func (h hardware) mount(ctx context.Context, dir string, cluster bool) (unmount func() error, err error) {
	if !h.inMemory {
		return func() error { return nil }, nil
	}
	if cluster { // A round has three copies, and each node keeps the files of its Raft log.
		return model.MountMemory(ctx, dir, 2*memoryDiskBytes)
	}
	return model.MountMemory(ctx, dir, memoryDiskBytes)
}

// disk returns the model of the disk, or nil. The nodes of a cluster write the same bytes to one
// real disk, so they share a model with the bandwidth of all their disks.
func (h hardware) disk(dir string, nodes int) (*model.Disk, error) {
	if h.flush == 0 && h.bandwidth == 0 {
		return nil, nil
	}
	return model.NewDisk(dir, h.flush, h.bandwidth*1e6*float64(nodes))
}

// separate makes the nodes reach each other through links that end with ctx.
func (h hardware) separate(ctx context.Context, nodes []*node) (err error) {
	if h.roundTrip == 0 {
		return nil
	}
	for _, n := range nodes {
		if n.peerAddress, err = model.Link(ctx, n.peerListener, h.roundTrip); err != nil {
			return err
		}
	}
	return nil
}
