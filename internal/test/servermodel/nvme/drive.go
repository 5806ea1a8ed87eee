package nvme

import "time"

const (
	blockBytes   = 4 << 10
	commandBytes = 256 << 10 // at most
	commitBytes  = 16 << 10  // that the file system writes to its own journal
)

// drive is the block device, with the file system's journal on it.
type drive struct {
	costs     *Costs
	transfers line
	commits   line
}

// send hands bytes to the drive, and returns when the last of them will have been written. It blocks only for
// the processor time, so the drive transfers one command while the caller prepares the next.
func (d *drive) send(size int64, cost Cost) (written time.Time) {
	d.costs.Spend(cost.Call)
	for left := size; left > 0; left -= commandBytes {
		command := min(left, commandBytes)
		d.costs.Spend(cost.ofBytes(command))
		blocks := (command + blockBytes - 1) / blockBytes
		transferred := d.transfers.reserve(d.costs.Transfer(blocks * blockBytes))
		written = transferred.Add(d.costs.Latency)
	}
	return written
}

// flush waits until the drive has emptied its cache.
func (d *drive) flush() { d.costs.Spend(d.costs.Flush) }

// commit waits for a commit of the file system that begins after the call. A commit writes its blocks, writes
// its last record, and flushes.
func (d *drive) commit() {
	end, isNew := d.commits.share(2*d.costs.Latency + d.costs.Flush)
	if isNew {
		d.transfers.reserve(d.costs.Transfer(commitBytes))
	}
	d.costs.waitUntil(end)
}
