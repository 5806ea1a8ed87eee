package points

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"

	"github.com/oncelog/oncelog/internal/basics/clock"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/tier"
)

// Errors of restore points.
var (
	// ErrDamaged reports that an object of a restore point is missing or has changed.
	ErrDamaged = errors.New("the restore point is damaged")
	// ErrNoPoint reports that the bucket does not have the requested restore point.
	ErrNoPoint = errors.New("no restore point")
)

const (
	formatVersion = 1
	// describedMax limits the description of a point, which is enough for some million runs.
	describedMax = 512 << 20
)

// point describes a restore point. It is stored as JSON in gzip, whose checksum covers it. Times are
// in ms since 1970.
type point struct {
	Version int    `json:"version"`
	Name    string `json:"name"`  // of its object
	Began   int64  `json:"began"` // time of the first point of this history
	// Follows names the objects of the last points of earlier histories, whose topics and records the store had
	// when this history began.
	Follows []string `json:"follows,omitempty"`
	// Keeps names the objects of earlier points of this history that must not expire.
	Keeps []string `json:"keeps,omitempty"`
	// Receipt is set if release 0.6.0 has written datadir.ReceiptFile for this point.
	Receipt bool `json:"receipt,omitempty"`
	// Removed is the time of the oldest removal of records that unused parts of packs may still
	// have, or 0.
	Removed    int64            `json:"removed,omitempty"`
	Manifest   string           `json:"manifest"`
	Meta       []byte           `json:"meta,omitempty"`
	Spans      []clock.Span     `json:"spans"`
	Packs      map[string]int64 `json:"packs"` // sizes by name
	Partitions []*partition     `json:"partitions"`

	manifest *datadir.Manifest // decoded
}

// partition is a partition of a point. It is not modified once it is complete.
type partition struct {
	Topic       string         `json:"topic"`
	Index       int32          `json:"index"`
	Start       int64          `json:"start"`
	End         int64          `json:"end"`
	Cleaned     int64          `json:"cleaned,omitempty"`
	Rewritten   int64          `json:"rewritten,omitempty"`
	Epoch       int32          `json:"epoch,omitempty"`
	TieredBytes int64          `json:"tiered_bytes,omitempty"`
	Epochs      extent         `json:"epochs"`
	SnapshotAt  int64          `json:"snapshot_at,omitempty"`
	Snapshot    extent         `json:"snapshot,omitzero"`
	Segments    []savedSegment `json:"segments"`
}

// savedSegment has the files of a segment. The last segment has no offset index and no time index.
type savedSegment struct {
	Base    int64  `json:"base"`
	Runs    []run  `json:"runs,omitempty"`
	Offsets extent `json:"index,omitzero"`
	Times   extent `json:"timeindex,omitzero"`
	Txns    extent `json:"txnindex,omitzero"`
}

// run is the batches of a segment for the offsets [From, Next).
type run struct {
	extent
	From     int64  `json:"from"`
	Next     int64  `json:"next"`
	LastSize int64  `json:"last_size"` // of its last batch
	LastSum  uint64 `json:"last_sum"`  // xxHash64 of the header of that batch
}

// extent is a range of bytes in a pack. The zero value stands for no bytes.
type extent struct {
	Pack string `json:"pack"`
	Pos  int64  `json:"pos,omitempty"`
	content
}

// content identifies some bytes.
type content struct {
	Size int64  `json:"size"`
	Sum  uint64 `json:"sum"` // xxHash64
}

func (p *partition) name() topic.Partition { return topic.Partition{Topic: p.Topic, Index: p.Index} }

func (p *partition) bounds() catalog.Bounds {
	return catalog.Bounds{Partition: p.name(), Start: p.Start, End: p.End, Cleaned: p.Cleaned, Epoch: p.Epoch}
}

// tierState returns the partition of the state topic of tiered storage, or nil.
func (p *point) tierState() *partition {
	if i := slices.IndexFunc(p.Partitions, func(part *partition) bool { return part.name() == tier.StatePartition }); i >= 0 {
		return p.Partitions[i]
	}
	return nil
}

// keyOf returns what tiered storage calls a partition of the point.
func (p *point) keyOf(part *partition) tier.Key {
	m := p.manifest.StoredPartition(part.name())
	return tier.Key{Topic: m.Key().Topic, Partition: part.Index}
}

func (p *point) byKey() map[tier.Key]*partition {
	partitions := make(map[tier.Key]*partition, len(p.Partitions))
	for _, part := range p.Partitions {
		partitions[p.keyOf(part)] = part
	}
	return partitions
}

// extents yields the extents of a segment that have bytes.
func (s *savedSegment) extents(yield func(extent) bool) {
	for _, r := range s.Runs {
		if !yield(r.extent) {
			return
		}
	}
	for _, e := range [...]extent{s.Offsets, s.Times, s.Txns} {
		if e != (extent{}) && !yield(e) {
			return
		}
	}
}

// extents yields the extents of a partition that have bytes.
func (p *partition) extents(yield func(extent) bool) {
	for i := range p.Segments {
		for e := range p.Segments[i].extents {
			if !yield(e) {
				return
			}
		}
	}
	for _, e := range [...]extent{p.Epochs, p.Snapshot} {
		if e != (extent{}) && !yield(e) {
			return
		}
	}
}

// extents yields the extents of a point that have bytes. Files with the same content share one, which
// is then yielded for each of them.
func (p *point) extents(yield func(extent) bool) {
	for _, part := range p.Partitions {
		for e := range part.extents {
			if !yield(e) {
				return
			}
		}
	}
}

// encode returns the content of the point's object.
func (p *point) encode() ([]byte, error) {
	text, err := json.Marshal(p)
	if err != nil {
		return nil, err
	}
	if len(text) > describedMax {
		return nil, fmt.Errorf("its description has %d bytes, and the limit is %d: enable tiered storage for the largest topics", len(text), describedMax)
	}
	var object bytes.Buffer
	w, err := gzip.NewWriterLevel(&object, gzip.BestSpeed)
	if err != nil {
		return nil, err
	}
	_, err = w.Write(text)
	err = errors.Join(err, w.Close())
	return object.Bytes(), err
}

// decode decodes and checks the object with a name. Errors: ErrDamaged, wal.ErrNewerFormat.
func decode(name string, object []byte) (*point, error) {
	p, err := parse(object)
	if err == nil && p.Name != name {
		err = fmt.Errorf("it has the content of %.200q", p.Name)
	}
	if err == nil {
		err = p.check()
	}
	switch {
	case errors.Is(err, wal.ErrNewerFormat):
		return nil, fmt.Errorf("%s: %w", name, err)
	case err != nil:
		return nil, fmt.Errorf("%w: %s: %v", ErrDamaged, name, err)
	}
	return p, nil
}

func parse(object []byte) (*point, error) {
	r, err := gzip.NewReader(bytes.NewReader(object))
	if err != nil {
		return nil, err
	}
	// Checksums in the text keep real descriptions far from this ratio.
	limit := min(describedMax, 16<<20+int64(len(object))*200)
	text, err := io.ReadAll(io.LimitReader(r, limit+1))
	if err != nil {
		return nil, err
	}
	if int64(len(text)) > limit {
		return nil, fmt.Errorf("it expands to more than %d bytes", limit)
	}
	var p point
	err = json.Unmarshal(text, &p) // after a field of another type it still sets the version
	if p.Version > formatVersion {
		return nil, fmt.Errorf("%w: the restore point has version %d, and this program reads up to %d; use a newer one", wal.ErrNewerFormat, p.Version, formatVersion)
	}
	if err == nil && p.Version != formatVersion {
		err = fmt.Errorf("it has version %d", p.Version)
	}
	return &p, err
}

// check decodes the manifest, and checks all that restoring relies on. Names of files come from
// numbers and from the manifest's topics, whose names are valid, so none leaves the directory.
func (p *point) check() (err error) {
	if p.manifest, err = datadir.DecodeManifest([]byte(p.Manifest)); err != nil {
		return err
	}
	if p.manifest.IsMember() || p.manifest.InUse != (datadir.InUse{}) || len(p.manifest.Deletions) > 0 {
		return errors.New("its manifest is not that of a copy")
	}
	for name, size := range p.Packs {
		if _, ok := packTime(name); !ok || size <= 0 || size > math.MaxInt32 {
			return fmt.Errorf("it names a pack %.100q of %d bytes", name, size)
		}
	}
	counts := map[string]int32{}
	for i, part := range p.Partitions {
		if part == nil || i > 0 && p.Partitions[i-1].name().Compare(part.name()) >= 0 {
			return errors.New("its partitions are not in order")
		}
		t, found := p.manifest.Find(part.Topic)
		if !found || part.Index < 0 || part.Index >= p.manifest.Topics[t].Partitions && !p.manifest.Topics[t].Foreign {
			return fmt.Errorf("its manifest has no partition %d of topic %.250q", part.Index, part.Topic)
		}
		if err := part.check(p.Packs); err != nil {
			return fmt.Errorf("%s: %w", part.name(), err)
		}
		counts[part.Topic]++
	}
	for _, t := range p.manifest.Topics {
		if !t.Foreign && counts[t.Name] != t.Partitions {
			return fmt.Errorf("it has %d of the %d partitions of topic %q", counts[t.Name], t.Partitions, t.Name)
		}
	}
	return nil
}

func (p *partition) check(packs map[string]int64) error {
	if len(p.Segments) == 0 || min(p.Start, p.End-p.Start, p.Cleaned, p.Rewritten, p.SnapshotAt, int64(p.Epoch)) < 0 || p.End < 0 {
		return fmt.Errorf("it has %d segments for the offsets from %d to %d", len(p.Segments), p.Start, p.End)
	}
	for e := range p.extents {
		if e.Pos < 0 || e.Size <= 0 || e.Size > packs[e.Pack] || e.Pos > packs[e.Pack]-e.Size {
			return fmt.Errorf("the pack %.100q does not have %d bytes at position %d", e.Pack, e.Size, e.Pos)
		}
	}
	least := int64(0) // of the next base offset
	for _, s := range p.Segments {
		next, size := s.Base, int64(0)
		for _, r := range s.Runs {
			if r.From != next || r.Next <= r.From {
				return fmt.Errorf("the segment at %d has the offsets from %d to %d where %d follows", s.Base, r.From, r.Next, next)
			}
			next, size = r.Next, size+r.Size
		}
		if s.Base < least || next > p.End || size > math.MaxInt32 {
			return fmt.Errorf("the segment with %d bytes for the offsets from %d to %d does not fit", size, s.Base, next)
		}
		least = max(next, s.Base+1)
	}
	return nil
}
