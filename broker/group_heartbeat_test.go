package broker

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
)

// TestHeartbeat_NamesFailureOfStore checks the refusals that come from the coordinator, and not from the group.
func TestHeartbeat_NamesFailureOfStore(t *testing.T) {
	store, err := oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS()})
	if err != nil {
		t.Fatal(err)
	}
	b, err := New(store, Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close(t.Context())
	if err := store.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	resp := roundTrip[*kmsg.ConsumerGroupHeartbeatResponse](newPipeline(t, b), firstHeartbeat("billing"))
	if resp.ErrorCode == 0 {
		t.Fatal("a member has joined without a store")
	}
	wantMessages(t, resp)
}
