// Package durations checks that the options of every public package refuse a duration that lacks its unit. The tests are
// not in package units, because every program that uses the library would then need the broker's dependencies in its go.sum.
package durations
