// Package scan searches the records that a consumer sees in one partition, in a store or on a broker.
// Offsets alone cannot count those records, because markers, aborted records and compaction leave gaps.
package scan
