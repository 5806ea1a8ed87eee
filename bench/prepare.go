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
func PrepareRound(dir string, bytes int64) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(syncFileSystem(f), f.Close(), warmMemory(bytes))
}
