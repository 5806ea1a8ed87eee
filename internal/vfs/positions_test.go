package vfs

import "testing"

type unmarkedWrapper struct{ File }

func (w unmarkedWrapper) Unwrap() File { return w.File }

type markedWrapper struct {
	unmarkedWrapper
	SamePositions
}

var _ ownWrapper = markedWrapper{}

func TestSamePositions_LeadsToThePageCache(t *testing.T) {
	unmarked := unmarkedWrapper{create(t, NewMem(), "f")}
	if cacheOf(unmarked) != nil {
		t.Error("a wrapper without the mark is trusted to keep positions")
	}
	if cacheOf(markedWrapper{unmarkedWrapper: unmarked}) == nil {
		t.Error("a wrapper with the mark hides the page cache")
	}
}
