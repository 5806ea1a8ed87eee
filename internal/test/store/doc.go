// Package store has the tests of the store that use only what package oncelog exports: its
// promises under crashes, damage and full disks, and the directories that Kafka wrote.
package store
