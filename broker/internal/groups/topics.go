package groups

import (
	"slices"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker/internal/membership"
)

// topicsCache has what groups need to know of topics. Listing them takes some milliseconds if there
// are thousands, so they are listed again after a hundred times as long, or after topicsAgeMax: a
// topic that a program creates in the store may be seen a moment late.
// Changes by clients are seen at once.
type topicsCache struct {
	store *oncelog.Store

	mu    sync.Mutex // leaf
	list  []membership.Topic
	view  topicsView
	until time.Time
}

// topicsView is what a topicsCache has at one moment.
type topicsView struct {
	topics     *membership.Topics // the same pointer as before if nothing has changed
	batchBytes int                // largest batch of __consumer_offsets
}

const (
	topicsPause  = 100 // in units of the time that listing takes
	topicsAgeMax = 500 * time.Millisecond
)

// topicsAge returns how long a list is used that took so long to make. The time may include a pause
// of the whole process.
func topicsAge(took time.Duration) time.Duration { return min(topicsPause*took, topicsAgeMax) }

func (c *topicsCache) now() topicsView {
	c.mu.Lock()
	defer c.mu.Unlock()
	begin := time.Now()
	if begin.Before(c.until) {
		return c.view
	}
	var list []membership.Topic
	c.view.batchBytes = batch.DefaultSizeMax
	for _, t := range c.store.Topics() {
		if t.ID != (oncelog.TopicID{}) { // Kafka's oldest topics have none
			list = append(list,
				membership.Topic{Name: t.Name, ID: t.ID, Partitions: int32(max(t.Total, len(t.Partitions)))})
		}
		if t.Name == "__consumer_offsets" {
			c.view.batchBytes = c.batchBytes(&t)
		}
	}
	if c.view.topics == nil || !slices.Equal(list, c.list) {
		c.list, c.view.topics = list, membership.NewTopics(list)
	}
	end := time.Now()
	c.until = end.Add(topicsAge(end.Sub(begin)))
	return c.view
}

// batchBytes returns the size of the largest batch of a topic. If no partition is open, the topic
// takes no batch of any size.
func (c *topicsCache) batchBytes(t *oncelog.TopicInfo) int {
	for _, index := range t.Partitions {
		p, err := c.store.Find(oncelog.TopicPartition{Topic: t.Name, Index: index})
		if err != nil {
			continue
		}
		if n, err := p.BatchBytesMax(); err == nil {
			return n
		}
	}
	return batch.DefaultSizeMax
}

// Topics returns the topics as the groups see them.
func (c *Coordinator) Topics() *membership.Topics { return c.topics.now().topics }

// TopicsChanged makes the next step of any group list the topics again. Call it after a change of topics.
func (c *Coordinator) TopicsChanged() {
	c.topics.mu.Lock()
	defer c.topics.mu.Unlock()
	c.topics.until = time.Time{}
}
