package wait

import (
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/basics/invariant"
)

var pauseHook atomic.Pointer[func()]

// SetPause makes every Until call hook between a blocked attempt and its sleep, so that a test can widen the
// gap in which a wake-up could be lost. The caller of Until may hold locks. A nil hook removes the previous
// one. SetPause has an effect only in builds with invariants.
func SetPause(hook func()) { pauseHook.Store(&hook) }

func pause() {
	if invariant.Enabled {
		if hook := pauseHook.Load(); hook != nil && *hook != nil {
			(*hook)()
		}
	}
}
