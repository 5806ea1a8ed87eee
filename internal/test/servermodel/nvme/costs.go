package nvme

import "time"

// Costs has the times of the modelled server.
type Costs struct {
	// Of the drive.
	GBps    float64       // bandwidth, which is also the bytes in a nanosecond
	Latency time.Duration // of a write, after its transfer
	Flush   time.Duration

	// Processor time.
	Direct    Cost // of a write past the page cache
	Overwrite Cost // of a write into pages that the cache has
	Extend    Cost // of a write into new pages
	Submit    Cost // of sending dirty pages to the drive
	Hash      Cost // of the checksum of a run of the journal
	Sync      time.Duration
	Metadata  time.Duration // of creating, renaming, removing or allocating a file

	// Tick is the step to which the end of each wait is rounded, or 0. Go's runtime visits all goroutines
	// whenever it moves a virtual clock, so fewer distinct times make the model faster.
	Tick time.Duration
}

// Cost is the processor time of a call.
type Cost struct {
	Call time.Duration
	Byte float64 // nanoseconds
}

// Server returns the costs of a server whose drive writes and flushes a block in 50 µs. The processor times
// were measured with Linux and ext4 on a Skylake core of 2 GHz. The times of the drive are assumed.
func Server(gbps float64) Costs {
	return Costs{
		GBps:      gbps,
		Latency:   20 * time.Microsecond,
		Flush:     30 * time.Microsecond,
		Direct:    Cost{10 * time.Microsecond, 0.1},
		Overwrite: Cost{3 * time.Microsecond, 0.35},
		Extend:    Cost{3 * time.Microsecond, 0.42},
		Submit:    Cost{5 * time.Microsecond, 0.07},
		Hash:      Cost{0, 0.15},
		Sync:      9 * time.Microsecond,
		Metadata:  20 * time.Microsecond,
		Tick:      2 * time.Microsecond,
	}
}

// Of returns the time of a call with so many bytes.
func (c Cost) Of(size int64) time.Duration { return c.Call + c.ofBytes(size) }

func (c Cost) ofBytes(size int64) time.Duration { return time.Duration(c.Byte * float64(size)) }

// Transfer returns for how long so many bytes occupy the drive.
func (c *Costs) Transfer(size int64) time.Duration { return time.Duration(float64(size) / c.GBps) }

// Spend lets the calling goroutine compute for some time.
func (c *Costs) Spend(d time.Duration) { c.waitUntil(time.Now().Add(d)) }

func (c *Costs) waitUntil(t time.Time) { time.Sleep(time.Until(t.Round(c.Tick))) }
