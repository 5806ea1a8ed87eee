package broker

import (
	"slices"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/internal/membership"
)

// topicsCache has the topics that groups may read. Listing them takes some milliseconds if there
// are thousands, so they are listed again after a hundred times as long: a new topic may be seen
// a moment late.
type topicsCache struct {
	store *oncelog.Store

	mu    sync.Mutex // leaf
	list  []membership.Topic
	set   *membership.Topics
	until time.Time
}

const topicsPause = 100 // in units of the time that listing takes

// now returns the topics, the same pointer as before if nothing has changed.
func (c *topicsCache) now() *membership.Topics {
	c.mu.Lock()
	defer c.mu.Unlock()
	begin := time.Now()
	if begin.Before(c.until) {
		return c.set
	}
	var list []membership.Topic
	for _, t := range c.store.Topics() {
		if t.ID != (oncelog.TopicID{}) { // Kafka's oldest topics have none
			list = append(list, membership.Topic{Name: t.Name, ID: t.ID, Partitions: int32(max(t.Total, len(t.Partitions)))})
		}
	}
	if c.set == nil || !slices.Equal(list, c.list) {
		c.list, c.set = list, membership.NewTopics(list)
	}
	end := time.Now()
	c.until = end.Add(topicsPause * end.Sub(begin))
	return c.set
}
