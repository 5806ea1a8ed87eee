// Package goroutine identifies goroutines.
//
// Its only user is oncelog.Producer, whose Flush has no other way to find out which records its caller has sent.
// See docs/internals/decisions/flush.md before you use it for anything else.
package goroutine

// Token identifies a goroutine for as long as that runs. A later goroutine may get the token of one that has ended.
// No goroutine has the zero value.
type Token uint64

// Current returns the token of the calling goroutine. On amd64 and arm64, it takes a few nanoseconds.
func Current() Token { return Token(current()) }
