package upkeep

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/tier/membucket"
)

// TestWrite_StaysWithinItsBuffer checks the sizes of packs, and how many of them wait for a slow bucket. It also
// checks that a store with another buffer, such as the next leader, does not upload them again.
func TestWrite_StaysWithinItsBuffer(t *testing.T) {
	sample.Slow(t)
	for _, c := range []struct{ buffer, pack, uploads, next int64 }{{16 << 20, 8 << 20, 1, 0}, {32 << 20, 8 << 20, 2, 0}, {0, 16 << 20, 3, 16 << 20}} {
		t.Run(fmt.Sprint(c.buffer), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSite(t, false, oncelog.TopicConfig{SegmentBytes: 30 << 20})
				s.options.Tier.RestorePointBufferBytes = c.buffer
				s.restart()
				synctest.Wait() // The point that follows the start must not get any of the records.
				s.fill(orders, 50<<20, 512<<10)
				var mu sync.Mutex
				var largest, most int64
				begun := map[time.Time]int64{} // The time stands still until all goroutines wait.
				s.bucket.SetFaults(func(r membucket.Request) (f membucket.Fault) {
					if r.Op == membucket.OpPut && strings.Contains(r.Name, "/packs/") {
						mu.Lock()
						defer mu.Unlock()
						begun[time.Now()]++
						largest, most, f.Delay = max(largest, r.Bytes), max(most, begun[time.Now()]), time.Second
					}
					return f
				})
				if s.after(time.Minute); largest > c.pack || largest < c.pack-1<<20 || most != c.uploads {
					t.Errorf("it uploads %d packs at once, of up to %d bytes; want %d of nearly %d", most, largest, c.uploads, c.pack)
				}
				s.options.Tier.RestorePointBufferBytes = c.next
				before := s.bucket.Counts().BytesPut
				s.restart()
				s.append(orders, []byte("with another buffer"))
				s.after(time.Minute)
				if n := s.bucket.Counts().BytesPut - before; n > 64<<10 {
					t.Errorf("a point with one more record took %d bytes", n)
				}
				s.checkRestores()
			})
		})
	}
}

func TestOpen_RefusesABufferOutOfRange(t *testing.T) {
	for _, bytes := range []int64{-1, 16<<20 - 1, 80<<20 + 1} {
		_, err := oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS(), Tier: oncelog.TierOptions{Bucket: membucket.New(), RestorePointBufferBytes: bytes}})
		if !errors.Is(err, oncelog.ErrInvalidOptions) {
			t.Errorf("a buffer of %d bytes: %v", bytes, err)
		}
	}
}

// TestRelease_ReadsBackWithinItsShare checks how many bytes of a segment are requested at once from a slow bucket.
func TestRelease_ReadsBackWithinItsShare(t *testing.T) {
	for cache, share := range map[int64]int64{16 << 20: 1 << 20, 64 << 20: 4 << 20, 0: 8 << 20, 1 << 30: 8 << 20} {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t, true, oncelog.TopicConfig{Tiered: true, SegmentBytes: 12 << 20, LocalRetentionBytes: 1})
			s.options.Tier.CacheBytes = cache
			s.restart()
			s.fill(orders, 13<<20, 100<<10)
			var mu sync.Mutex
			var most int64
			begun := map[time.Time]int64{}
			s.bucket.SetFaults(func(r membucket.Request) (f membucket.Fault) {
				if r.Op == membucket.OpGet && strings.Contains(r.Name, "/segments/") {
					mu.Lock()
					defer mu.Unlock()
					begun[time.Now()] += r.Bytes
					most, f.Delay = max(most, begun[time.Now()]), time.Millisecond
				}
				return f
			})
			s.Work(ctx)
			s.after(time.Minute)
			if s.after(time.Minute); most > share+100<<10 || most < share/2 {
				t.Errorf("with a cache of %d bytes, it reads %d at once, want about %d", cache, most, share)
			}
		})
	}
}
