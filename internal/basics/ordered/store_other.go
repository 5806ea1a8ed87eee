//go:build !amd64 || race || purego

package ordered

import "sync/atomic"

// On arm64 an atomic store costs no more than its release order. The race detector knows only the
// order of sync/atomic.

// Int64 stores v in *p.
func Int64(p *atomic.Int64, v int64) { p.Store(v) }

// Uint64 stores v in *p.
func Uint64(p *atomic.Uint64, v uint64) { p.Store(v) }
