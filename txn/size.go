package txn

import "unsafe"

// entryBytes is the memory of an id without its name and partitions: the entry, and its places in
// the shard and among the deadlines.
const entryBytes = int(unsafe.Sizeof(entry{})) + 96

// MemoryBytes returns an estimate of the memory that the transactional ids take, without the partitions of their
// ongoing transactions. It takes no lock.
func (in inside) MemoryBytes() int64 { return in.Of.idBytes.Load() }

// count adds the memory of n ids like id to that of the coordinator. n is negative for removed ids.
func (s *shard) count(id string, n int) { s.idBytes.Add(int64(n * (entryBytes + len(id)))) }
