package points

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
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
	Copy     tier.ID // the history of the restored store
	Findings []Finding
}

const (
	// forgetTimeout limits the time for withdrawing the claim of a restore that has failed.
	forgetTimeout = 10 * time.Second
	// A restore renews the hold of its point every holdInterval while it downloads. The original honors the hold for
	// holdAge after that, which is far longer than a request can take with all its repetitions.
	holdInterval = 10 * time.Minute
	holdAge      = 24 * time.Hour
)

// Restore makes a plain store in a directory from a point. The store has a history of its own, whose claim keeps the
// point during the download, and the tiered segments that it inherits. It deletes nothing in the bucket but that claim.
func Restore(ctx context.Context, b bucket.Bucket, dir string, o RestoreOptions) (Restored, error) {
	stores, err := listStores(ctx, b, o.Store, o.Point)
	if err != nil {
		return Restored{}, err
	}
	s, names, err := choose(ctx, b, stores, o.Point)
	if err != nil {
		return Restored{}, err
	}
	c, err := newInventory(b).choose(ctx, s, names)
	if err != nil {
		return Restored{}, explain(ctx, b, names[len(names)-1], err, "Restore a newer point")
	}
	n, p := c.name, c.point
	if others := othersWithPoints(stores, s); len(others) > 0 && o.Point == "" {
		c.findings = append(c.findings, Finding{Kind: Successor, Text: fmt.Sprintf("the store %v was chosen, because it continues %s. "+
			"If it was only a rehearsal, restore again and name the other one as the store", s.History, strings.Join(others, " and "))})
	}
	id, err := tier.ParseIdentity(p.manifest.Properties[tier.Property])
	if err != nil {
		return Restored{}, s.advise(n, fmt.Errorf("%w: %s: %v", ErrDamaged, n.object(), err))
	}
	id.History = tier.NewID()
	r := &catalog.Restoration{FS: o.FS, Now: o.Now, Parallelism: readersDefault,
		Manifest: p.manifest.WithProperties(map[string]string{tier.Property: id.String()}), Meta: p.Meta, Spans: p.Spans}
	for _, part := range p.Partitions {
		r.Partitions = append(r.Partitions, catalog.Restored{Bounds: part.bounds(), LocalStart: part.Segments[0].Base})
	}
	h := &holder{bucket: b, id: id, candidate: c, now: o.Now}
	r.Fill = func(partial string) error {
		if err := h.begin(ctx); err != nil {
			return err
		}
		if err := c.findUnknown(ctx, b); err != nil {
			return err
		}
		d := &download{fs: o.FS, dir: partial, progress: func(done, total int64) {
			h.renew(ctx)
			if o.Progress != nil {
				o.Progress(done, total)
			}
		}}
		if err := d.run(ctx, b, n.History, p, p.Partitions, readersDefault); err != nil {
			return err
		}
		return h.end(ctx)
	}
	if err = r.Write(ctx, b.String(), dir); err == nil {
		return Restored{Info: describe(n, p), Copy: id.History, Findings: c.findings}, nil
	}
	err = explain(ctx, b, n, s.advise(n, err), h.advice())
	if h.claimed {
		err = errors.Join(err, withdraw(ctx, b, id))
	}
	return Restored{}, err
}

// othersWithPoints returns the ids of the stores that could have been restored in place of the chosen one.
func othersWithPoints(stores []Store, chosen *Store) (ids []string) {
	for _, s := range stores {
		if s.History != chosen.History && len(s.Points) > 0 {
			ids = append(ids, s.History.String())
		}
	}
	return ids
}

// explain replaces the error for a damaged point if that point is gone. A store deletes a description before its packs.
func explain(ctx context.Context, b bucket.Bucket, n Name, err error, advice string) error {
	if !errors.Is(err, ErrDamaged) {
		return err
	}
	if _, _, gone := b.Get(ctx, n.object(), 0, nil); !errors.Is(gone, bucket.ErrNotFound) {
		return err
	}
	return fmt.Errorf("%w %s: it has expired or was deleted during the restore. %s", ErrNoPoint, n.ID(), advice)
}

// holder keeps the claim of a restore. It is not safe for concurrent use.
type holder struct {
	*candidate
	bucket bucket.Bucket
	id     tier.Identity
	now    func() time.Time

	claimed bool
	tried   time.Time // of the last put
	refusal error     // of the last put
}

// put stores the claim with the hold of the point.
func (h *holder) put(ctx context.Context) {
	h.tried = h.now()
	point := tier.Hold{Point: h.name.object(), Renewed: h.tried.UnixMilli()}
	h.refusal = tier.Adopt(ctx, h.bucket, h.id, append(slices.Clip(h.holds), point))
}

// begin stores the claim. If the point exists afterwards, the original has deleted neither its packs nor its tiered
// segments, and the claim keeps it from doing so later. If the bucket takes no claim, the restore goes on, and the
// store puts one when it can.
func (h *holder) begin(ctx context.Context) error {
	h.put(ctx)
	if refusal := h.refusal; refusal != nil {
		if !errors.Is(refusal, bucket.ErrDenied) { // it may have arrived, or be damaged
			refusal = errors.Join(refusal, withdraw(ctx, h.bucket, h.id))
		}
		if len(h.holds) > 0 {
			h.findings = append(h.findings, Finding{Kind: Unregistered, Text: fmt.Sprintf("the original does not know that the restored store needs its "+
				"tiered segments, and may delete them until that store is started with write access to the bucket (%v)", refusal)})
		}
		return ctx.Err()
	}
	h.claimed = true
	_, _, err := h.bucket.Get(ctx, h.name.object(), 0, nil)
	if errors.Is(err, bucket.ErrNotFound) {
		return fmt.Errorf("%w: it has just expired, so run the restore again", ErrNoPoint)
	}
	return err
}

// renew renews the hold of the point if that is due. After a failure the earlier hold lasts for many more attempts.
func (h *holder) renew(ctx context.Context) {
	if h.claimed && h.now().Sub(h.tried).Abs() >= holdInterval {
		h.put(ctx)
	}
}

// end gives up the hold of the point. If that fails, the hold lapses, or the first start of the store replaces it.
func (h *holder) end(ctx context.Context) error {
	if h.claimed {
		h.refusal = tier.Adopt(ctx, h.bucket, h.id, h.holds)
	}
	return ctx.Err()
}

// advice says why the point was not held, and what to do.
func (h *holder) advice() string {
	const otherwise = "stop the original meanwhile, or choose the last point of an earlier hour, which stays for the retention of restore points"
	if h.refusal != nil {
		return fmt.Sprintf("Only a restore with write access to the bucket keeps a running original from deleting its point (%v). "+
			"Run it again with write access, %s", h.refusal, otherwise)
	}
	return "The original keeps the point of a restore unless it runs release 0.6.0 or earlier, or the restore pauses for a day. Run it again, and if necessary " + otherwise
}

// ErrClaimStays reports that a restore could not withdraw its claim.
var ErrClaimStays = errors.New("the bucket may still have a claim")

// withdraw deletes the claim of a restored store that will not use it.
func withdraw(ctx context.Context, b bucket.Bucket, id tier.Identity) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), forgetTimeout)
	defer cancel()
	if err := b.Delete(ctx, tier.Claim{Identity: id}.Name()); err != nil {
		return fmt.Errorf("%w of the store %s, which holds its space until you delete that store with 'oncelog restore --forget': %w", ErrClaimStays, id.History, err)
	}
	return nil
}
