package manager

import (
	"context"

	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/log"
)

// Store is what a manager needs of its store. catalog.Catalog implements it, and describes the methods.
type Store interface {
	// The topics and their logs.
	Topics() []catalog.TopicInfo
	Topic(name string) (catalog.TopicInfo, bool)
	TopicConfig(name string) (catalog.TopicConfig, bool)
	Total(name string) int
	Width(name string) int
	Partition(storage.TopicPartition) (*log.Log, error)
	StateLog(storage.TopicPartition) (*log.Log, error)
	InDoubt() bool

	// The changes that a manager makes to them.
	CreateTopic(ctx context.Context, name string, config catalog.TopicConfig) error
	DeleteTopic(ctx context.Context, name string) error
	DeleteRecords(ctx context.Context, logs []*log.Log, offsets []int64) []error

	// The properties, one of which has the store's identity in the bucket.
	StoredProperty(name string) string
	SetProperty(ctx context.Context, name, value string) error

	Background() context.Context
	Report(storage.Event)
}

// Cluster is what a manager needs of a cluster node. catalog.Member implements it.
type Cluster interface {
	// Confirm returns nil if the node still led when it was called.
	Confirm(context.Context) error
	// ReadFailed has a partition repaired from another node if the error shows damage.
	ReadFailed(storage.TopicPartition, error)
}

// readFailed reports to the cluster, if there is one, that a local segment could not be read.
func (m *Manager) readFailed(tp storage.TopicPartition, err error) {
	if m.o.Cluster != nil {
		m.o.Cluster.ReadFailed(tp, err)
	}
}
