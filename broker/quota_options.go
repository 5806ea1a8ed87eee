package broker

import (
	"cmp"
	"fmt"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/internal/quota"
)

// QuotaOptions says how much a client may use at once under its quota. The quotas themselves are set with
// AlterClientQuotas, and stored. The zero value has Kafka's defaults.
type QuotaOptions struct {
	// Windows and WindowSize are quota.window.num and quota.window.size.seconds; 0: 11, and 1 s. A client that
	// has stayed below its quota may use the quota of Windows-1 windows at once. WindowSize is also the longest
	// throttle time for request time and for connections.
	Windows    int
	WindowSize time.Duration
	// ControllerWindows and ControllerWindowSize are controller.quota.window.num and
	// controller.quota.window.size.seconds; 0: 11, and 1 s. A client may create or delete the partitions of all
	// these windows at once.
	ControllerWindows    int
	ControllerWindowSize time.Duration
}

func (o QuotaOptions) validate() error {
	if o.Windows < 0 || o.WindowSize < 0 || o.ControllerWindows < 0 || o.ControllerWindowSize < 0 {
		return fmt.Errorf("%w: Quotas is %+v, want 0 (the default) or more in each field", oncelog.ErrInvalidOptions, o)
	}
	return nil
}

func (o QuotaOptions) newMeter() *quota.Meter {
	const windows, size = 11, time.Second
	return quota.NewMeter(
		quota.Windows{Count: cmp.Or(o.Windows, windows), Size: cmp.Or(o.WindowSize, size)},
		quota.Windows{Count: cmp.Or(o.ControllerWindows, windows), Size: cmp.Or(o.ControllerWindowSize, size)})
}
