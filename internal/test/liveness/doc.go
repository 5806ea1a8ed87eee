// Package liveness tests that every wait ends. Unlike the simulators, it runs the real goroutines, with
// the simulated clock of package synctest and a file system in memory.
//
// A history opens a store, a catalog or a single log, and plays a few rounds. In each round, clients work
// concurrently while a random operation begins a shortage of space or descriptors, or a failure of segments
// or the bucket. The write buffer and the journal are small. A silence follows each round, so that no later
// call can make up for a lost wake-up. The test checks these rules:
//
//   - No call sleeps after its context has ended, or after its frontier has reached its offset.
//   - Appends return on a full disk. They may wait for a descriptor.
//   - After a shortage, all calls return, accepted records become durable without a further call, and
//     new appends succeed.
//   - A call fails only if the history has given it a reason.
//   - Close returns, even during a shortage, and leaves no call and no goroutine behind.
//   - Acknowledged records can be read, also after a restart.
//
// A seed fixes the configuration and what each client does, but not the order of the goroutines.
//
// The simulated clock stands still while a goroutine runs or waits for a sync.Mutex. A watchdog on the
// real clock therefore reports spins and deadlocks of mutexes. For the same reason, the histories must
// not make a goroutine wait for the clock while it holds a contended mutex. So a slow operation only
// yields the processor. The test leaves out hanging disks, crashes and clusters.
//
// # Repeating a failure
//
// A failure prints the stacks of all goroutines, the rule that was broken and the seed. After a panic,
// the seed is in the first line of the stack. This command repeats the history 2,000 times:
//
//	go test -tags invariants ./internal/test/liveness -liveness.seed=N
//
// The watchdog reports after two minutes, and -liveness.watchdog=5s shortens that time.
package liveness
