package object

import (
	"errors"
	"time"

	"github.com/oncelog/oncelog/log/bucket"
)

// PauseAfter returns how long to wait before a failed request is repeated, given the usual pause. A throttled request
// waits a second longer, because Google Cloud Storage and Cloudflare R2 allow one write to a name in a second.
func PauseAfter(err error, usual time.Duration) time.Duration {
	if errors.Is(err, bucket.ErrThrottled) {
		return time.Second + usual
	}
	return usual
}
