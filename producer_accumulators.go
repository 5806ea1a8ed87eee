package oncelog

import (
	"context"
	"maps"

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
			if err := wait.Lock(ctx, &l.mu); err != nil {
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

// accumulator returns the accumulator for a record. It creates it if necessary.
func (p *Producer) accumulator(topic string, to *TopicPartition, m *Message) (*accumulator, error) {
	l := p.recent.Load()
	if l != nil && to != nil && l.TopicPartition == *to {
		return l, nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	var tp TopicPartition
	var err error
	if to != nil {
		tp = *to
	} else if tp, err = p.partitioner.choose(topic, m.Key, sizeOf(m), p.o.BatchBytes); err != nil {
		return nil, err
	}
	if l = p.recent.Load(); l != nil && l.TopicPartition == tp {
		return l, nil
	}
	if l = p.accumulators[tp]; l == nil {
		if _, err := p.store.writable(tp); err != nil {
			return nil, err
		}
		tenure, err := p.store.catalog.Tenure(tp)
		if err != nil {
			return nil, err
		}
		l = &accumulator{TopicPartition: tp, producer: p, identity: batch.NoProducer}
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
	maps.DeleteFunc(p.partitioner.sticky, func(topic string, _ *stickiness) bool { return p.store.catalog.Width(topic) == 0 })
}
