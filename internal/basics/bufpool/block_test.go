package bufpool

import (
	"runtime"
	"sync"
	"testing"
	"time"
	"weak"
)

func TestBlock_OneForEachUser(t *testing.T) {
	const users = 4
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(64))
	var seen sync.Map // It also keeps the blocks from being collected.
	var group sync.WaitGroup
	turns := make(chan struct{}, users)
	for user := range byte(200) {
		group.Go(func() {
			turns <- struct{}{}
			defer func() { <-turns }()
			b := GetBlock()
			defer PutBlock(b)
			seen.Store(b, nil)
			b[0] = user
			time.Sleep(time.Microsecond)
			if b[0] != user {
				t.Error("two users have the same block")
			}
		})
	}
	group.Wait()
	made := 0
	for range seen.Range {
		made++
	}
	if made > users {
		t.Errorf("%d users at a time have taken %d blocks", users, made)
	}
}

func TestBlock_IdleOneIsFreed(t *testing.T) {
	b := GetBlock()
	idle := weak.Make(b)
	PutBlock(b)
	runtime.GC()
	if idle.Value() != nil || GetBlock() == nil {
		t.Error("want a new block in place of the idle one")
	}
}
