package owner

import "context"

// Changes has the files that a plan of a repair writes. storage.RepairPlan describes the methods.
type Changes interface {
	Renames() bool
	Prepare(context.Context) (kept string, _ Prepared, _ error)
}

// Prepared has the files that were written. storage.PreparedRepair describes the methods.
type Prepared interface {
	Replace() error
	Discard() error
}
