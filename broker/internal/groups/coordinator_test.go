package groups

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/internal/membership"
	"github.com/oncelog/oncelog/broker/internal/memory"
)

// TestCoordinator_DroppedGroup: the silent member of a group that was dropped after an error leaves,
// though no request names the group again. Then nothing of the group is in memory.
func TestCoordinator_DroppedGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, err := oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS(), Durability: oncelog.DurabilityOS})
		if err != nil {
			t.Fatal(err)
		}
		defer store.Close(context.Background())
		config := membership.DefaultConfig()
		c := New(t.Context(), store, Options{Logger: slog.New(slog.DiscardHandler), Defaults: config,
			ConfigOf: func(string) *membership.Config { return &config },
			Memory:   memory.NewAccount(2 << 20).Share(1 << 20), StoredMax: 64 << 20})
		defer c.Close()
		go c.KeepLoaded(t.Context())
		synctest.Wait()

		g, err := c.lock(t.Context(), "g")
		if err != nil {
			t.Fatal(err)
		}
		join := &membership.ConsumerHeartbeat{To: &Answer{ready: make(chan struct{})}, MemberID: "m",
			Topics: []string{"t"}, Owned: membership.Partitions{}}
		if err := c.run(g, join); err != nil {
			t.Fatal(err)
		}
		c.drop(g, oncelog.ErrOutcomeUnknown)
		c.unlock(g)
		for _, want := range []int{1, 0} {
			if d, err := store.Groups().Describe(t.Context(), "g"); err != nil || d.Members != want {
				t.Errorf("%d members, want %d; %v", d.Members, want, err)
			}
			time.Sleep(loadInterval + c.config.ConsumerSession + time.Second)
		}
		if names := c.names(); len(names) > 0 || c.memory.Used() > 0 {
			t.Errorf("the coordinator has the groups %v and %d bytes", names, c.memory.Used())
		}
	})
}

// TestTopicsAge_AfterPause: a pause of the process while topics are listed does not hide new ones
// for long.
func TestTopicsAge_AfterPause(t *testing.T) {
	if age := topicsAge(time.Minute); age > time.Second {
		t.Errorf("the list is used for %v", age)
	}
}
