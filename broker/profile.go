package broker

import (
	"context"
	"runtime/pprof"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// requestLabels has the profile label "request" of each API, by key. They are made once, because that allocates.
var requestLabels = func() (labels [kmsg.MaxKey + 1]context.Context) {
	for key := range labels {
		labels[key] = pprof.WithLabels(context.Background(), pprof.Labels("request", kmsg.NameForKey(int16(key))))
	}
	return labels
}()

// labelRequest makes profiles charge the goroutine's work to an API, until the next call. The key may be unknown.
func labelRequest(key int16) {
	labels := context.Background()
	if key >= 0 && int(key) < len(requestLabels) {
		labels = requestLabels[key]
	}
	pprof.SetGoroutineLabels(labels)
}
