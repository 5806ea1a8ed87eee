package catalog

import (
	"sync"
	"sync/atomic"
)

// inParallel calls do for 0 to n-1, at most limit at a time, and joins the errors.
func inParallel(n, limit int, do func(i int) error) error {
	var errs errorList
	if limit == 1 { // on this goroutine, so that simulations are deterministic
		for i := range n {
			errs.add(do(i))
		}
		return errs.join()
	}
	var group sync.WaitGroup
	var next atomic.Int64
	var mu sync.Mutex
	for range min(n, limit) {
		group.Go(func() { // ends when nothing is left
			for {
				i := int(next.Add(1) - 1)
				if i >= n {
					return
				}
				if err := do(i); err != nil {
					mu.Lock()
					errs.add(err)
					mu.Unlock()
				}
			}
		})
	}
	group.Wait()
	return errs.join()
}

// each calls do for 0 to n-1, as many at a time as the options allow.
func (o *Options) each(n int, do func(i int)) {
	_ = inParallel(n, min(n, o.Parallelism), func(i int) error { do(i); return nil })
}
