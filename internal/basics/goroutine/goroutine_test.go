package goroutine

import (
	"runtime"
	"sync"
	"testing"
)

// deep returns the token from a stack that has grown, and was therefore moved.
func deep(frames int) Token {
	if frames == 0 {
		return Current()
	}
	return deep(frames - 1)
}

func TestCurrent_StableAndDistinct(t *testing.T) {
	tokens := make([]Token, 100)
	var known, ended sync.WaitGroup
	known.Add(len(tokens))
	for i := range tokens {
		ended.Go(func() {
			tokens[i] = Current()
			known.Done()
			known.Wait() // All goroutines exist at the same time.
			runtime.Gosched()
			if later := deep(10_000); later != tokens[i] {
				t.Errorf("the token has changed from %d to %d", tokens[i], later)
			}
		})
	}
	ended.Wait()
	taken := map[Token]bool{0: true, Current(): true}
	for _, token := range tokens {
		if taken[token] {
			t.Errorf("the token %d is not unique", token)
		}
		taken[token] = true
	}
}
