// Package memoryfit is "make memory". It runs oncelog serve with a memory limit, which is 256 MiB by default.
//
// One test runs 64 bulk producers and 64 consumers with franz-go's defaults, and sends requests of 100 MiB
// meanwhile. It covers both durability modes, a bucket, and a cluster with and without a bucket, with the
// cleaner running. The brokers must stay within the limit, deliver every acknowledged record, and recover from
// a kill within the same limit. Each producer buffers 50 MiB, so the clients need several gigabytes of memory,
// and a cluster writes 10 GiB or more to DIR.
//
// A second test floods one broker with offsets, transactional ids, producers, compressed batches, partitions,
// connections and slow uploads, up to each limit of what clients can make it keep. It kills and restarts the
// broker after each flood. A third test gives each of these kinds of state the whole budget of a new store, and
// a fourth runs ordinary loads, which the broker must serve.
//
// # How the limit is enforced
//
// Each broker gets a control group below the test's own. That needs root and version 1, or the root group of
// version 2. Version 1 does not charge socket buffers to the limit, so the test adds the socket queues to the
// broker's anonymous memory and checks the sum. Without a control group, the broker gets two thirds of the
// limit as GOMEMLIMIT, and its peak resident size, which includes its code and mapped files, must stay within
// the whole limit.
package memoryfit
