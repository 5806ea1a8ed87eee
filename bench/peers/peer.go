package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
)

// subject is an open log that is measured.
type subject interface {
	// append appends a value. It is called by one goroutine for each writer. With work.Flush
	// it returns when the value is on the device.
	append(ctx context.Context, writer int, value []byte) error
	// finish waits until everything that was appended is acknowledged. It is part of a round.
	finish(ctx context.Context) error
	// trim removes what was appended, as the log does it in use.
	trim(ctx context.Context) error
	// read reads everything that was appended since the last trim, in order, and calls each
	// with every value.
	read(ctx context.Context, each func(value []byte)) error
	close() error
}

// transactor is a subject that has transactions.
type transactor interface {
	// transact commits a transaction with the records of the work.
	transact(ctx context.Context, value []byte) error
}

// lagging is a subject whose appends without a flush return before they have reached the kernel. A goroutine writes them
// later, and can fall behind by any amount.
type lagging interface {
	// catchUp waits until all earlier appends are written.
	catchUp() error
}

var errNoTransactions = errors.New("it has no transactions")

// peer is something that can be measured.
type peer struct {
	name  string
	title string
	about string // how it is set up, and why
	kept  string // what an append without a flush survives

	alwaysFlushes bool // it has no way to append without a flush
	transactions  bool
	writeOnly     bool // it cannot read its values back
	reopens       bool // it can be opened after a kill

	// open opens the log in a directory, which exists and is empty, or has what an earlier
	// process left.
	open func(ctx context.Context, dir string, w *work) (subject, error)
}

// forgets reports whether the end of the process loses what was appended without a flush.
func (p *peer) forgets() bool { return p.kept == keptNothing }

// oursName is the name of the first of the peers.
const oursName = "oncelog"

// laterName is the name of the peer with which the first scan in a process is compared.
const laterName = "later"

// What an append without a flush survives.
const (
	keptProcess = "the end of the process"
	keptNothing = "nothing: it is in the memory of the process"
)

// peers lists what is measured: oncelog, the bare system calls, and the others. Those with many
// dependencies are left out with the build tag few, so that tests build in seconds.
var peers = slices.Concat([]peer{
	{name: oursName, title: "oncelog", open: openOncelog, kept: keptProcess, transactions: true, reopens: true,
		about: "Store.Append of a batch that is built from the value, by one idempotent producer for each writer; 16 batches a call: Store.AppendAll, with one reading of the clock; built in place: Partition.AppendDraft; buffered: Producer.SendTo, and Flush at the end"},
	{name: "bare", title: "bare pwrite", open: openBare, kept: keptProcess,
		about: "pwrite and fdatasync into a file of 64 MiB that was written before; several writers share a flush. No log: a limit of the machine"},
}, heavyPeers, []peer{
	{name: "tidwall", title: "tidwall/wal", open: openTidwall, kept: keptProcess, reopens: true,
		about: "NoCopy; what several writers append is one batch"},
	{name: "bbolt", title: "bbolt", open: openBbolt, kept: keptProcess, reopens: true,
		about: "ascending keys, full pages, a free list that is a map and not stored; what several writers append is one transaction"},
	{name: "kfake", title: "kfake", open: openKfake, kept: keptNothing, transactions: true,
		about: "franz-go's broker for tests with franz-go's client, over the loopback interface; in memory, with a flush in files"},
	{name: laterName, title: "oncelog, later scans", open: openOncelog, kept: keptProcess,
		about: "a process that has read the same records before. It is only the reference for the first scan in a process"},
})

func peerNames() (names []string) {
	for i := range peers {
		names = append(names, peers[i].name)
	}
	return names
}

func peerOf(name string) (*peer, error) {
	for i := range peers {
		if peers[i].name == name {
			return &peers[i], nil
		}
	}
	return nil, fmt.Errorf("no peer %q", name)
}

// writeAbout lists how each peer is set up.
func writeAbout(w io.Writer) {
	for i := range peers {
		p := &peers[i]
		fmt.Fprintf(w, "%s (%s)\n  %s.\n  An append without a flush survives %s.\n", p.title, p.name, p.about, p.kept)
	}
}
