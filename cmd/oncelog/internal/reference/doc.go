// Package reference generates the reference pages of the manual from the tables that the broker
// uses, and from saved benchmark results.
//
// The command does not link this package. TestReference in cmd/oncelog compares the result with
// the files in the repository, and "make docs" writes it.
package reference
