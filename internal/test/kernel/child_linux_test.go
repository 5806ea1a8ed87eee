package kernel

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
)

// childVariable makes the test program a child. Its value is a setup as JSON.
const childVariable = "KERNEL_TEST_CHILD"

// setup describes a child. The child reads commands from its standard input, and closes its store at
// the end of it. It prints "done" after its start and after each command, or "failed" and the error.
//
//	write FIRST COUNT  commits transactions with these numbers, and prints "acked NUMBER" for each
//	read               prints "has PARTITION NUMBER" for each committed record
//	reopen             calls Reopen for each partition
//	chores             leaves work for the commands; see leaveChores
type setup struct {
	Dir        string
	Node       bool
	Large      bool // some batches are too large for the journal
	Checkpoint time.Duration
	Wrapper    string // a key of wrappers, or "" for the file system of the machine
}

const (
	topic      = "orders"
	partitions = 2
)

// value returns the record of a transaction, which has no zeros.
func (s setup) value(number int) []byte {
	size := 6000 + number%7*1000
	if s.Large && number%8 == 7 {
		size = [...]int{300 << 10, 1023 << 10}[number/8%2] // Only the first size goes through the write buffer.
	} else if s.Large && number%8 == 3 {
		size = (12 + number*37%244) << 10 // These sizes are spread over the range that the journal takes.
	}
	return bytes.Repeat(fmt.Appendf(nil, "%9d ", number), size/10)
}

func runChild(text string) error {
	var s setup
	if err := json.Unmarshal([]byte(text), &s); err != nil {
		return err
	}
	ctx := context.Background()
	asked, inputEnded := context.WithCancel(ctx)
	go func() {
		for input := bufio.NewScanner(os.Stdin); input.Scan(); {
			commands <- input.Text()
		}
		inputEnded()
		close(commands)
	}()
	o := oncelog.Options{
		FS: s.fileSystem(), JournalBytes: 8 << 20, CheckpointInterval: s.Checkpoint,
		Logger: slog.New(slog.NewTextHandler(os.Stdout, &slog.HandlerOptions{Level: slog.LevelWarn})),
	}
	if !s.Node {
		store, err := oncelog.Open(s.Dir, o)
		if err != nil {
			return err
		}
		return errors.Join(s.serve(ctx, store), store.Close(ctx))
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	// The address stays the same over restarts. Nothing dials it, because there is no other node.
	node, err := cluster.Open(s.Dir, cluster.Options{Node: 1, Peers: map[int32]string{1: "127.0.0.1:21699"}, Listener: listener, Store: o, FreeBytesMin: 1})
	if err != nil {
		return err
	}
	go func() { // An I/O error of the Raft log stops the node.
		if <-node.Done(); asked.Err() == nil {
			fmt.Printf("the node has stopped: %q\n", node.Err())
		}
	}()
	// The child serves one term. A node on a failing disk may never get another one.
	err = node.Lead(asked, func(_ context.Context, store *oncelog.Store) error { return s.serve(ctx, store) })
	if errors.Is(err, context.Canceled) {
		err = nil
	}
	return errors.Join(err, node.Close(ctx))
}

var commands = make(chan string)

// serve executes commands until the input ends.
func (s setup) serve(ctx context.Context, store *oncelog.Store) error {
	if _, err := store.Topic(topic); err != nil {
		if err := store.CreateTopic(ctx, topic, oncelog.TopicConfig{Partitions: partitions}); err != nil {
			return err
		}
	}
	fmt.Println("done")
	for command := range commands {
		if err := s.execute(ctx, store, command); err != nil {
			fmt.Printf("failed %q\n", err)
		} else {
			fmt.Println("done")
		}
	}
	return nil
}

func (s setup) execute(ctx context.Context, store *oncelog.Store, command string) (err error) {
	switch command {
	case "read":
		return s.read(ctx, store)
	case "chores":
		return leaveChores(ctx, store)
	case "reopen":
		for i := range int32(partitions) {
			err = errors.Join(err, store.Reopen(ctx, oncelog.TopicPartition{Topic: topic, Index: i}))
		}
		return err
	}
	var first, count int
	if _, err := fmt.Sscanf(command, "write %d %d", &first, &count); err != nil {
		return err
	}
	return s.write(ctx, store, first, count)
}

// transactionLimit ends a transaction that waits for a failed partition.
const transactionLimit = 15 * time.Second

func (s setup) write(ctx context.Context, store *oncelog.Store, first, count int) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	limit := time.AfterFunc(transactionLimit, cancel)
	defer limit.Stop()
	producer, err := store.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: "shop"})
	if err != nil {
		return err
	}
	for number := first; number < first+count && err == nil; number++ {
		limit.Reset(transactionLimit)
		if err = s.commit(ctx, producer, number); err == nil {
			fmt.Println("acked", number)
		}
	}
	if err != nil {
		cancel() // The next producer ends the transaction.
	}
	return errors.Join(err, producer.Close(ctx))
}

func (s setup) commit(ctx context.Context, producer *oncelog.Producer, number int) error {
	tx, err := producer.Begin(ctx)
	if err != nil {
		return err
	}
	for i := range int32(partitions) {
		if _, err := tx.SendTo(ctx, oncelog.TopicPartition{Topic: topic, Index: i}, oncelog.Message{Value: s.value(number)}); err != nil {
			return err
		}
	}
	return tx.Commit(ctx)
}

// read ends the ongoing transaction, and prints the committed records.
func (s setup) read(ctx context.Context, store *oncelog.Store) error {
	producer, err := store.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: "shop"})
	if err != nil {
		return err
	}
	if err := producer.Close(ctx); err != nil {
		return err
	}
	for i := range int32(partitions) {
		reader, err := store.NewReader(oncelog.ReaderOptions{Partitions: []oncelog.TopicPartition{{Topic: topic, Index: i}}, Isolation: oncelog.ReadCommitted})
		if err != nil {
			return err
		}
		err = reader.Scan(ctx, func(r *oncelog.Record) error {
			var number int
			if _, err := fmt.Sscan(string(r.Value[:min(len(r.Value), 10)]), &number); err != nil || !bytes.Equal(r.Value, s.value(number)) {
				return fmt.Errorf("offset %d of partition %d has the value %.20q, which was never sent", r.Offset, i, r.Value)
			}
			fmt.Println("has", i, number)
			return nil
		})
		reader.Close()
		if err != nil {
			return err
		}
	}
	return nil
}
