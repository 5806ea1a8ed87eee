package pipeline

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"

	"github.com/oncelog/oncelog"
)

// Group is the consumer group that commits the offsets of processed input.
const Group = "pipeline"

// Plan determines the input and output of the work. Input records are numbered from 0 in
// each partition, so that the number equals the offset. Each becomes one record in one
// output. Seed and number determine their content.
type Plan struct {
	Seed         uint64
	Input        Topic
	Outputs      []Topic
	Workers      int   // input partition n belongs to worker n modulo this
	SegmentBytes int64 // of every topic; 0: the store's
	ValueBytes   int   // largest value of a record
	LargeBytes   int   // largest value of one in largeEvery records; 0: same as the others
}

// Topic is a topic of a plan.
type Topic struct {
	Name       string
	Partitions int
	Level      oncelog.Durability
}

// About one in largeEvery records is large.
const largeEvery = 200

// Source identifies an input record.
type Source struct {
	Partition int
	N         int64
}

// Attempt identifies a transaction of a worker. Each output record has its attempt,
// because a worker can process an input record several times.
type Attempt struct{ Round, Worker, Serial int }

// MakeTopics creates the topics that do not exist. Errors are those of CreateTopic.
func (p *Plan) MakeTopics(ctx context.Context, store *oncelog.Store) error {
	for _, t := range append([]Topic{p.Input}, p.Outputs...) {
		c := oncelog.TopicConfig{Partitions: t.Partitions, Durability: t.Level, SegmentBytes: p.SegmentBytes}
		if err := store.CreateTopic(ctx, t.Name, c); err != nil && !errors.Is(err, oncelog.ErrTopicExists) {
			return err
		}
	}
	return nil
}

func (t *Topic) partition(n int) oncelog.TopicPartition {
	return oncelog.TopicPartition{Topic: t.Name, Index: int32(n)}
}

// owned returns the input partitions of a worker.
func (p *Plan) owned(worker int) (all []oncelog.TopicPartition) {
	for n := worker; n < p.Input.Partitions; n += p.Workers {
		all = append(all, p.Input.partition(n))
	}
	return all
}

// output returns the output topic of an input record.
func (p *Plan) output(s Source) string { return p.Outputs[s.N%int64(len(p.Outputs))].Name }

// value appends the value of an input record to dst.
func (p *Plan) value(dst []byte, s Source) []byte {
	random := rand.New(rand.NewPCG(p.Seed, uint64(s.Partition)<<32|uint64(s.N)))
	most := p.ValueBytes
	if p.LargeBytes > 0 && random.IntN(largeEvery) == 0 {
		most = p.LargeBytes
	}
	words := random.IntN(most/8 + 1)
	dst = slices.Grow(dst, 8*words)
	for range words {
		dst = binary.LittleEndian.AppendUint64(dst, random.Uint64())
	}
	return dst
}

func (s Source) key() []byte {
	return strconv.AppendInt(append(strconv.AppendInt(nil, int64(s.Partition), 10), '-'), s.N, 10)
}

// made returns the value of an output record: the attempt, then the value of the input
// record.
func (a Attempt) made(value []byte) []byte {
	return append(fmt.Appendf(nil, "%d %d %d\n", a.Round, a.Worker, a.Serial), value...)
}

// read returns the input record and the attempt of an output record. It returns an error
// if topic or value are wrong.
func (p *Plan) read(topic string, r *oncelog.Record) (s Source, a Attempt, err error) {
	partition, n, _ := bytes.Cut(r.Key, []byte("-"))
	if s.Partition, err = strconv.Atoi(string(partition)); err == nil {
		s.N, err = strconv.ParseInt(string(n), 10, 64)
	}
	if err != nil {
		return s, a, fmt.Errorf("offset %d: key %q names no input record", r.Offset, r.Key)
	}
	name, value, _ := bytes.Cut(r.Value, []byte("\n"))
	if _, err := fmt.Sscan(string(name), &a.Round, &a.Worker, &a.Serial); err != nil {
		return s, a, fmt.Errorf("offset %d: value %.40q names no attempt", r.Offset, r.Value)
	}
	if p.output(s) != topic || !bytes.Equal(value, p.value(nil, s)) {
		return s, a, fmt.Errorf("offset %d: the output record of input record %v has another value, or belongs in another topic", r.Offset, s)
	}
	return s, a, nil
}
