// Package hook gives the packages of this module the operations of the public packages that
// programs must not call. Because the package is internal, they stay out of the public API.
//
// Most hooks are variables that the public package sets when it is initialized. This package
// cannot import a package that sets a hook, so the types of that package appear as any. The hook
// of package storage, which is below package log, is owner.SetChanges.
package hook

import (
	"context"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/log/storage"
)

// Log returns the methods of a log that only its store may call.
//
// Only this package uses log.Hold. A hook that package log sets would have to return an
// interface, and the arguments of every append would then be allocated on the heap.
var Log = owner.Bind(log.Hold)

// The next functions run in every append, or for every record of a producer. They avoid the indirect calls of Log.

// Ended is Log(l).Ended.
func Ended(l *log.Log) bool { return log.Hold(l, owner.Store()).Ended() }

// LiveConfig is Log(l).LiveConfig.
func LiveConfig(l *log.Log) *log.Config { return log.Hold(l, owner.Store()).LiveConfig() }

// Reached is Log(l).Reached.
func Reached(l *log.Log, end int64, level log.Durability) bool {
	return log.Hold(l, owner.Store()).Reached(end, level)
}

// AppendTo is Log(l).AppendTo.
func AppendTo(
	ctx context.Context, l *log.Log, a *log.Appended, b batch.Batch, o *log.AppendOptions, built owner.Built,
) error {
	return log.Hold(l, owner.Store()).AppendTo(ctx, a, b, o, built)
}

// AppendDraft is Log(l).AppendDraft.
func AppendDraft(ctx context.Context, l *log.Log, a *log.Appended, d *batch.Draft, o *log.AppendOptions) error {
	return log.Hold(l, owner.Store()).AppendDraft(ctx, a, d, o)
}

// Generation is the result of Log(l).Generation, whose type is internal to package log.
type Generation interface {
	// Truncated reports whether a later truncation has removed the record just below offset.
	Truncated(offset int64) bool
}

// StoreLog returns the log of a partition of an *oncelog.Store, for tools and tests. If a damaged
// partition can be read in part, it returns the log together with the error.
var StoreLog func(store any, tp storage.TopicPartition) (*log.Log, error)

// StoreFS returns the file system of an *oncelog.Store, or nil if the store is read-only.
var StoreFS func(store any) storage.FS

// InMemory reports whether the options of an *oncelog.Store have a MemFS, which the result of StoreFS hides.
var InMemory func(store any) bool

// CheckTopic returns the error that an *oncelog.Store would return for giving an oncelog.TopicConfig to an
// existing or new topic. It changes nothing.
var CheckTopic func(store any, name string, config any) error

// TopicDefaults returns the *topicconfig.Defaults of an *oncelog.Store without copying them, for paths
// that must not allocate. They must not be modified. The pointer is nil until Configure.
var TopicDefaults func(store any) any

// FlusherTime returns how long the journal's flusher of an *oncelog.Store has worked since Open, apart
// from waiting for the disk.
var FlusherTime func(store any) time.Duration

// AwaitMore is the wait of Store.Fetch, for a caller that must hold no records meanwhile. It takes the store, a context,
// and the results, requests and options of a fetch that has found too little. It closes the results, and returns when
// the next fetch may find enough, after WaitMax, or with the error of the context.
var AwaitMore any

// Shares returns the *share.Coordinator of an *oncelog.Store. Call it as share.Of.
var Shares func(store any) any

// Catalog returns the *catalog.Catalog of an *oncelog.Store.
var Catalog func(store any) any

// Offsets returns the *offsets.Store of an *oncelog.Store.
var Offsets func(store any) any

// TryReceive is Receive of an *oncelog.Queue without the wait for a record, for simulators. It returns an
// *oncelog.Delivery, which is nil if there is no record.
var TryReceive func(ctx context.Context, queue any) (delivery any, err error)

// RunJob makes one attempt of a worker pool at an *oncelog.Delivery on the caller's goroutine, for simulators. It
// takes an oncelog.PoolOptions and an *oncelog.Producer, and handle gets an *oncelog.Txn. The lock is not renewed.
var RunJob func(ctx context.Context, options, producer, job any, handle func(tx any) error) error

// OpenNode opens the directory of a cluster node, given an oncelog.Options and a catalog.Node.
// The result has the methods that package replica needs.
var OpenNode func(dir string, options, node any) (stores any, err error)

// Reopened is what a store calls after it has reopened a partition, which may have lost records.
type Reopened = func(ctx context.Context, tp storage.TopicPartition, lost bool) error

// NoteNewerEpoch records in a *txn.Coordinator that a partition has a newer epoch than the producer p of a
// transactional id. It reports whether p is that id's current producer, so that the epoch is a foreign one.
var NoteNewerEpoch func(coordinator any, id string, p batch.Producer) (foreign bool)

// OwnCoordinator makes a store the owner of a *txn.Coordinator, whose Close method then does
// nothing. It returns the functions that only the owner may call.
var OwnCoordinator func(coordinator any) (close func(), reopened Reopened)
