// Package poison exposes programs that keep memory which the library has only lent to them.
//
// Such memory usually stays intact until megabytes of later records have passed, so a program's tests would not show
// the mistake. Under the race detector, the library therefore overwrites it as soon as its time is over. Other builds
// pay nothing.
package poison

// Overwrite fills memory whose time is over with question marks, if IsEnabled is true.
func Overwrite(b []byte) {
	if !IsEnabled || len(b) == 0 {
		return
	}
	b[0] = '?'
	for n := 1; n < len(b); n *= 2 { // The race detector checks a copy much faster than a loop over its bytes.
		copy(b[n:], b[:n])
	}
}
