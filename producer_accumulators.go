package oncelog

import (
	"context"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/wait"
)

// This file keeps the set of a producer's accumulators. The first record for a partition adds one, and the deletion
// of its topic retires it.

// lockAccumulator returns the accumulator for a record, with its lock held. The partition is *to, or else one of topic.
func (p *Producer) lockAccumulator(ctx context.Context, topic string, to *TopicPartition, m *Message) (*accumulator, error) {
	for {
		l, err := p.accumulator(topic, to, m)
		if err != nil {
			return nil, err
		}
		if !l.mu.TryLock() {
			if err := l.line.Lock(ctx, &l.mu); err != nil {
				return nil, err
			}
		}
		if !l.retired.Load() {
			return l, nil
		}
		l.mu.Unlock()
		p.removeRetired()
	}
}

// accumulator returns the accumulator for a record. It takes no lock if the last record had the same topic, or with
// to the same partition, and the accumulator exists.
func (p *Producer) accumulator(topic string, to *TopicPartition, m *Message) (*accumulator, error) {
	if to != nil {
		if l := p.recent.Load(); l != nil && l.TopicPartition == *to {
			return l, nil
		}
		return p.accumulatorOf(*to)
	}
	of := p.recentTopic.Load()
	if of == nil || of.topic != topic || of.layout != p.store.catalog.LayoutChanged() {
		var err error
		if of, err = p.partitionerOf(topic); err != nil {
			return nil, err
		}
	}
	nth := of.choose(m)
	if l := of.accumulators[nth].Load(); l != nil {
		return l, nil
	}
	tp, found := p.store.catalog.Nth(topic, nth)
	if !found { // The topic was deleted meanwhile.
		return nil, unknownTopic(topic)
	}
	l, err := p.accumulatorOf(tp)
	of.accumulators[nth].Store(l)
	return l, err
}

// partitionerOf returns the partitioner of a topic. It creates it if there is none for the present partitions.
func (p *Producer) partitionerOf(topic string) (*partitioner, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	of := p.partitioners[topic]
	if of == nil || of.layout != p.store.catalog.LayoutChanged() {
		next, err := newPartitioner(p.store, topic, p.o.BatchBytes)
		if err != nil {
			return nil, err
		}
		if of != nil { // Records without a key go on filling their batch.
			next.current.Store(of.current.Load())
			next.left.Store(of.left.Load())
		}
		of = next
		p.partitioners[topic] = of
	}
	p.recentTopic.Store(of)
	return of, nil
}

// accumulatorOf returns the accumulator of a partition. It creates it if necessary.
func (p *Producer) accumulatorOf(tp TopicPartition) (*accumulator, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	l := p.accumulators[tp]
	if l == nil {
		if _, err := p.store.writable(tp); err != nil {
			return nil, err
		}
		tenure, err := p.store.catalog.Tenure(tp)
		if err != nil {
			return nil, err
		}
		l = &accumulator{TopicPartition: tp, producer: p, line: wait.NewLine(), identity: batch.NoProducer}
		l.tenure.Store(tenure)
		p.accumulators[tp] = l
		p.order = append(p.order, l)
	}
	p.recent.Store(l)
	return l, nil
}

// all returns the accumulators, in the order of their creation. The caller must not modify the list.
func (p *Producer) all() []*accumulator {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.order
}

// followPartitions brings the accumulators up to date whose partition was reopened or deleted. It waits for nothing,
// and skips an accumulator that is in use. The linger timer and Flush call it again for those.
func (p *Producer) followPartitions() {
	retired := false
	for _, l := range p.all() {
		if l.tenure.Load().Ending() != nil && l.mu.TryLock() {
			retired = l.retireIfDeleted() || retired
			l.mu.Unlock()
		}
	}
	if retired {
		p.removeRetired()
	}
}

// removeRetired removes everything that the producer has for deleted topics.
func (p *Producer) removeRetired() {
	p.mu.Lock()
	defer p.mu.Unlock()
	var order []*accumulator // Other goroutines may be reading the old list.
	p.accumulators = map[TopicPartition]*accumulator{}
	for _, l := range p.order {
		if !l.retired.Load() {
			order = append(order, l)
			p.accumulators[l.TopicPartition] = l
		}
	}
	p.order = order
	p.recent.Store(nil)
	p.partitioners = map[string]*partitioner{}
	p.recentTopic.Store(nil)
}
