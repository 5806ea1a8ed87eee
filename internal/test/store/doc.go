// Package store has the tests of the store that use only what package oncelog exports: its
// promises under crashes, damage and full disks, and the directories that Kafka wrote.
//
// Directories from Kafka must read as Kafka read them. After flipped bits and removed or swapped segments, only
// the damaged batches may be missing.
package store
