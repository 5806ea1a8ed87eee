//go:build !few

package main

// heavyPeers are those with many dependencies.
var heavyPeers = []peer{
	{name: "pebble", title: "Pebble's log", open: openPebble, kept: keptNothing, reopens: true,
		about: "package wal as Pebble uses it, with recycled files of 64 MiB. Opening reads the log, as Pebble does"},
	{name: "pebbledb", title: "Pebble's LogData", open: openPebbleDB, kept: keptNothing, writeOnly: true,
		about: "DB.LogData on a database with the default options, which does not sync at the end of each 64 MiB"},
	{name: "etcd", title: "etcd's log", open: openEtcd, kept: keptProcess, reopens: true,
		about: "storage/wal; what several writers append is saved together, as etcd does. Opening reads the log, as it has to"},
	{name: "raftwal", title: "raft-wal", open: openRaftWAL, kept: "a power loss: it flushes always", alwaysFlushes: true, reopens: true,
		about: "hashicorp/raft-wal; what several writers append is stored together, as raft does"},
	{name: "prometheus", title: "Prometheus' log", open: openPrometheus, kept: keptProcess, reopens: true,
		about: "tsdb/wlog without compression; what several writers append is logged together. Opening reads the log, as it has to"},
	{name: "nats", title: "NATS JetStream", open: openNATS, kept: keptProcess, reopens: true,
		about: "a server in the process, without a socket, with a stream in files. Without a flush publishing is asynchronous, with one sync_interval is always"},
}
