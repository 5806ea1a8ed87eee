// Package memoryfit is "make memory". It runs oncelog serve with a memory limit under 64 bulk producers and 64
// consumers, and checks that the broker stays within the limit and delivers every acknowledged record. It then
// fills a store up to each limit of what clients can make the broker keep, and restarts the broker after each.
package memoryfit
