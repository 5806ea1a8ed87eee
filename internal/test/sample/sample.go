// Package sample lets exhaustive tests try fewer cases under the race detector. It is for cases that
// share no memory and differ only in their data: the detector learns nothing from more of them, and
// makes each ten to twenty times as slow.
package sample

// Skips reports whether case i is left out: never without the race detector, and with it all but
// one in n.
func Skips(i, n int) bool { return raced && i%n != 0 }
