// Package schedulebench measures Store.RunTimers on a real disk with fsync, on Linux:
//
//	go test ./internal/test/schedulebench -bench . -benchtime 1x -timers 10000000
//
// A timer has a key of 16 bytes, a value of 100 bytes, an id of 14 bytes, and a random time within a day. Rates are per
// second of processor time in the whole process, with cached files and without the cleaner. Ten million timers need 5 GB
// in TMPDIR.
package schedulebench
