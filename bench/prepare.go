package bench

import (
	"errors"
	"os"
)

// PrepareRound prepares the machine for a round that writes so many bytes in a directory, so that
// the round does not pay for the one before. It syncs the file system. Then it touches and
// releases as much memory: a virtual machine returns free memory to its host, and the first touch
// afterwards costs several times as much as a write. It touches at most a quarter of the free
// memory, and of the container's memory limit. Ask for no more than the round needs: the device
// may stall while the host takes the rest back.
//
// It does nothing while Profiles records, because it would take a third of the samples.
func PrepareRound(dir string, bytes int64) error {
	if isProfiling.Load() {
		return nil
	}
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(syncFileSystem(f), f.Close(), warmMemory(bytes))
}

// prepareIn makes the sides that write prepare each of their rounds in a workspace.
func (c *Config) prepareIn(w *Workspace) {
	// Shorter rounds are tests. Bursts go to memory that is already mapped, which a sync would only make slower.
	if c.Length > settledAfter && c.Burst == 0 {
		c.prepare = func(bytes int64) error { return w.prepareRound(w.dir, bytes) }
	}
}

// prepareAfter prepares the machine for a round of a side, given its last round or warm-up. The engine and its
// references all call it. Otherwise a side that writes new pages would pay for cold memory, and one that overwrites
// cached pages would not. The round may be twice as fast as the last.
func (c *Config) prepareAfter(last sample) error {
	if c.prepare == nil {
		return nil
	}
	twice := 2 * perSecond(last.bytes, last.elapsed) * c.Length.Seconds()
	return c.prepare(int64(min(twice, float64(c.keptBytes()))))
}
