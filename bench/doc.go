// Package bench measures oncelog and compares it with minimal reference programs.
//
// Run runs one workload, a Config, and returns a Report. Suite measures the main
// operations, and reports for each its share of the reference's result and whether the project's
// performance goal is met. Compare compares two reports.
//
// # How it measures
//
// The engine and its references, called sides, are measured in one process. They
// alternate, round by round. A figure is the median of the rounds, reported with the smallest
// and the largest. A ratio is the median of the ratios of neighbouring rounds. Every side
// warms up before the first round. Unless the caller sets the rounds, a suite repeats each of its main figures
// until it is steady, for at most twelve rounds and as long as its time allows.
//
// In a closed loop each writer appends as soon as its last append has returned. In an
// open loop (Config.Rate) appends are due at fixed times. Latency counts from the due
// time, not from the start of the call, so that a stall shows in all appends that it
// delays.
//
// The time of a round includes the building of its batches, for any number of writers. Only the suite's
// bursts and sustained appends, and the group "memory" of Limits, leave it out, both for the engine and for
// its references. They have one writer.
//
// Sides that write begin each round with warm memory, except in bursts, in the group "cores" and in rounds of at most 50 ms:
// PrepareRound runs first, for the engine and for its references alike.
//
// References are minimal code in this package, without the engine. The one named "floor"
// copies and checksums batches into memory that is already mapped. The one named "prototype"
// fills a ring buffer in a mapped file, which a goroutine writes to files in pieces of 256 KiB.
// The others perform a write with a flush, a group commit, and a read. Those that write to a
// single file overwrite it, which a log cannot do. Sustained appends, flushes of at least 16 KiB and
// the pipeline therefore have a second reference, whose name ends in "kept". It writes to the
// end of a new, preallocated file. The goals apply to the first reference.
//
// # Files
//
// The package writes to one directory only (Workspace), which must not contain other
// files, and removes it at the end. It prints nothing, and reports its progress to
// Config.Progress.
//
// # Concurrency
//
// Call Run and Suite one at a time: concurrent runs would disturb each other's figures.
//
// # The pipeline
//
// "oncelog bench pipeline" copies a topic in two ways, in alternating rounds: with Store.RunPipeline, and with a loop
// of Poll, Send and commit. The report ends with the multiple, which is the median of the rounds' ratios.
// RunPipeline has its defaults. Unless --limits is false, a further side sets ReuseRecords, as the loop always does.
//
// Each way has two reference programs, of which one overwrites a file and one keeps its bytes. Those of RunPipeline
// repeat each round without a store, with the same workers and the same average size of a transaction. They write in the
// background, and wait only when four commits are not flushed yet.
//
// RunPipeline chooses the size of its transactions, so --batch sets only the batches of its input. --writers sets its
// workers. Its time includes the start and the end of each call, so keep --bytes at 128 MiB or more. It reads an input
// of up to 128 MiB, whereas the loop reads the same 32 MiB again and again. Latencies and the figures of each second
// are those of the loop only.
//
//	Row in -o json                        Row in the suite             Compares
//	pipeline/run/raw-overlapped-pipeline  loop/run/os, loop/run/fsync  RunPipeline with its reference
//	pipeline/raw-pipeline                 loop/os, loop/fsync          The loop with its reference
//	pipeline/run/multiple                                              RunPipeline with the loop
//
// The rows for the references that keep their bytes have the same ids with "-kept", and in the suite with "/kept".
//
// In a clone, this command gives both ways the same input. It also measures keys, a slow disk, three nodes, and the
// latency of a chain:
//
//	make bench PKG=./internal/test/pipeline BENCH='Burst|Chain' BENCHTIME=9x
//
// # Other benchmarks
//
// Run these from the root of a clone, and replace DIR with the absolute path of a directory on the disk to measure. The
// comparisons with Kafka need Java and Maven, and the one with an outbox needs PostgreSQL.
//
// The library, compared with eight other logs and queues for Go:
//
//	make bench-peers DIR=DIR
//
// One log as the store of hashicorp/raft, compared with raft-wal:
//
//	make bench-raft DIR=DIR
//
// A table, compared with Pebble and bbolt that follow a changelog:
//
//	go run -C bench/peers ./lookups -dir DIR
//
// Appends with os durability for a minute, and their longest stall:
//
//	go run -C bench/peers ./stalls -dir DIR
//
// The latency of appends while 2 GiB are freed, and during checkpoints of 1,000 partitions:
//
//	TMPDIR=DIR go test -run '^$' -bench . -benchtime 1x ./internal/test/stalls
//
// The library on a modelled NVMe server with 32 cores:
//
//	make bench-model
//
// Resource use and the growth with the cores, among the suite's other rows:
//
//	make bench-suite DIR=DIR FORMAT=text
//
// A worker pool, compared with loops of Receive and Transact:
//
//	TMPDIR=DIR go test -run '^$' -bench 'Pool$' -benchtime 15x ./internal/test/store
//
// A queue that drains a simulated bucket, compared with a Reader:
//
//	go test -run '^$' -bench Queue_Bucket -benchtime 3x ./internal/test/store
//
// Two-phase commit, compared with an outbox table:
//
//	go run -C internal/test/databases ./outbox -dir DIR
//
// The broker, compared with Apache Kafka, in about an hour:
//
//	make bench-kafka DIR=DIR
//
// Share groups, compared with Kafka's:
//
//	KAFKA_VERSION=4.4.0 go run -C bench/peers ./brokers -dir DIR -without default,kfake -only queue -warm 90s
//
// Compaction, compared with Kafka's:
//
//	go run -C bench/peers ./brokers -dir DIR -without fsync,synced,default,kfake -only compaction -rounds 1
//
// A client that ignores its quota, and the latency of another client meanwhile:
//
//	go run -C bench/peers ./brokers -dir DIR -without os,kafka,kfake -only quota
//
// Two builds of the broker, three nodes, TLS, or default clients:
//
//	go run -C bench/peers ./brokers -help
//
// On Linux, the latency of a producer while 600 consumers are idle, and the broker's processor time for a consumer of
// 1,000 partitions:
//
//	go test -run '^$' -bench Idle_ -benchtime 3s ./broker
//
// Three nodes with limited links and disks, on Linux as root:
//
//	make bench-cluster
//
// The help or the package comment of each program describes its method. Keep these limits in mind when you read the
// results:
//
//   - The model of a server was never compared with a real server. It runs the library in virtual time, in which locks
//     and most of the engine's code cost nothing, so its rates are upper bounds.
//   - Tiered storage was never measured on Amazon S3.
//   - Appends for a minute can outrun the disk, and are then throttled. The flag -rate 250 limits both writers to 250
//     MB/s instead. The longest stall varies widely between runs.
//   - The outbox's relay runs in the same process, and would repeat events after a crash. PostgreSQL has its default
//     settings, and shares the disk with the store. The writers never pause, so with many writers the latency includes
//     the wait for a processor.
//   - Kafka's JVM needs minutes to compile its code. If the report shows that it was still compiling, raise -warm. For
//     equal durability, compare fsync with the synced Kafka, and os with the tuned one. That also holds for the
//     acknowledgements of share groups.
//   - A client's share of its quota is measured only once.
//
// # Thresholds
//
// A load can get slower when it grows past a constant of the write or read path. After you change one of these
// constants, measure a load on each side of it:
//
//   - The number of callers: isAlone, crowd, gatherBufferBytes, defaultBatchBytes, transactCallsMax and OvertakesMax.
//   - The size of a batch: stagedBytesMin, portionBytesDefault, portionBatchesMax, earlyStartBytesMin, entryBytesMax,
//     PieceBytes, defaultBatchBytes, freeBytes, gatherRequestBytes, WindowReadMin, lateBytesMin and sendFileMin.
//   - The number of partitions: portionWritersMax, loweredPortionBytes, dividedBytesMin and insertsMax.
//   - The requests in flight: freeRequests, groupMax, queuedsMax and FlushBytes.
package bench
