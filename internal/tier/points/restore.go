package points

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log/bucket"
)

// RestoreOptions configure Restore.
type RestoreOptions struct {
	Store, Point string // a history and the id of a point; empty: see choose
	FS           vfs.FS
	Now          func() time.Time
	Progress     func(done, total int64) // may be nil; calls do not overlap
}

// Restored is the result of Restore.
type Restored struct {
	Info
	Findings []Finding
}

// forgetTimeout limits the time for withdrawing the claim of a restore that has failed.
const forgetTimeout = 10 * time.Second

// Restore makes a plain store in a directory from a point. The store has a history of its own, whose
// claim keeps the tiered segments that it inherits. It deletes nothing in the bucket but that claim.
func Restore(ctx context.Context, b bucket.Bucket, dir string, o RestoreOptions) (Restored, error) {
	stores, err := Stores(ctx, b, o.Store)
	if err != nil {
		return Restored{}, err
	}
	s, names, err := choose(ctx, b, stores, o.Point)
	if err != nil {
		return Restored{}, err
	}
	c, err := newInventory(b).choose(ctx, s, names)
	if err != nil {
		return Restored{}, err
	}
	n, p := c.name, c.point
	id, err := tier.ParseIdentity(p.manifest.Properties[tier.Property])
	if err != nil {
		return Restored{}, s.advise(n, fmt.Errorf("%w: %s: %v", ErrDamaged, n.object(), err))
	}
	id.History = tier.NewID()
	r := &catalog.Restoration{FS: o.FS, Now: o.Now, Age: o.Now().Sub(n.Time), Parallelism: readersDefault,
		Root: catalog.Root{Manifest: p.manifest.WithProperties(map[string]string{tier.Property: id.String()}), Meta: p.Meta, Spans: p.Spans}}
	for _, part := range p.Partitions {
		r.Partitions = append(r.Partitions, catalog.Restored{Bounds: part.bounds(), LocalStart: part.Segments[0].Base})
	}
	claimed := false
	r.Fill = func(partial string) (err error) {
		if claimed, err = c.claim(ctx, b, id); err != nil {
			return err
		}
		d := &download{fs: o.FS, dir: partial, progress: o.Progress}
		return d.run(ctx, b, n.History, p, p.Partitions, readersDefault)
	}
	if err = r.Write(ctx, b.String(), dir); err == nil {
		return Restored{describe(n, p), c.findings}, nil
	}
	if err = s.advise(n, err); claimed {
		err = errors.Join(err, withdraw(ctx, b, id))
	}
	return Restored{}, err
}

// claim stores the claim of a restored store. If the point exists afterwards, the original has not
// deleted its tiered segments, and the claim keeps it from doing so later. If the bucket takes no claim,
// the restore goes on, and the store puts one when it can.
func (c *candidate) claim(ctx context.Context, b bucket.Bucket, id tier.Identity) (claimed bool, err error) {
	if refusal := tier.Adopt(ctx, b, id, c.holds); refusal != nil {
		if !errors.Is(refusal, bucket.ErrDenied) { // it may have arrived, or be damaged
			refusal = errors.Join(refusal, withdraw(ctx, b, id))
		}
		if len(c.holds) > 0 {
			c.findings = append(c.findings, Finding{Kind: Unregistered, Text: fmt.Sprintf("the original does not know that the restored store needs its "+
				"tiered segments, and may delete them until that store is started with write access to the bucket (%v)", refusal)})
		}
		return false, ctx.Err()
	}
	if _, _, err = b.Get(ctx, c.name.object(), 0, nil); errors.Is(err, bucket.ErrNotFound) {
		err = fmt.Errorf("%w: it has just expired", ErrNoPoint)
	}
	return true, err
}

// withdraw deletes the claim of a restored store that will not use it.
func withdraw(ctx context.Context, b bucket.Bucket, id tier.Identity) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), forgetTimeout)
	defer cancel()
	if err := b.Delete(ctx, tier.Claim{Identity: id}.Name()); err != nil {
		return fmt.Errorf("the bucket may still have a claim of the store %s: %w", id.History, err)
	}
	return nil
}
