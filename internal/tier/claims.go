package tier

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/oncelog/oncelog/internal/basics/crc32c"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/tier/object"
	"github.com/oncelog/oncelog/log/bucket"
)

// Claim is an object that shows that a history uses the prefix. Its content is the list of its holds.
// A history replaces its claim by putting a new one and then deleting the old one.
//
// The content is a line of JSON and a line with its CRC-32C as 8 hexadecimal digits. The JSON is an array of Hold,
// which lists the segments of other histories that the store needs. Each entry has a history, and either all, or a
// partition and the offsets from and to. After a clean stop of a single store, one more entry has stopped. While a
// restore downloads, one more entry has the object of its point, and the time at which it was renewed.
//
// The lower half of a token is the CRC-32C of the bucket's address, or random if an earlier release chose it.
type Claim struct {
	Identity
	// Token is new for each opening, leader and restore point, and is recorded in the state topic first. So a store
	// that does not know a token is a copy, or was set back. It is 0 in the claim of Adopt.
	Token ID
	// Progress is a durable end of the state topic. A store that has less is an old copy.
	Progress int64
	Modified time.Time // by the clock of the bucket
}

const claimsPrefix = "claims/"

// Name returns the name of the object.
func (c Claim) Name() string {
	return fmt.Sprintf("%s%v-%v-%d", claimsPrefix, c.Identity, c.Token, c.Progress)
}

func parseClaim(name string) (c Claim, ok bool) {
	parts := strings.Split(strings.TrimPrefix(name, claimsPrefix), "-")
	if len(parts) != 4 {
		return c, false
	}
	// The comparison below finds every error.
	c.Family, _ = ParseID(parts[0])
	c.History, _ = ParseID(parts[1])
	c.Token, _ = ParseID(parts[2])
	c.Progress, _ = strconv.ParseInt(parts[3], 10, 64)
	return c, c.Name() == name
}

// ClaimsListed is how many claims of one history a listing keeps. A history has one claim, or a few while it replaces
// that or has a twin. But a replica of the bucket that gets no deletions has every claim that was ever put.
const ClaimsListed = 16

// historiesMax limits the memory for a listing of claims.
const historiesMax = 100_000

// Claims lists the newest claims of each store below the prefix of a bucket.
func Claims(ctx context.Context, b bucket.Bucket) ([]Claim, error) { return listClaims(ctx, b, false) }

// listClaims lists the claims. A listing can lack both names of a claim that is replaced meanwhile. That
// is likely between two pages, and possible within one. So it merges two listings if there are several
// pages, or with sure.
func listClaims(ctx context.Context, b bucket.Bucket, sure bool) ([]Claim, error) {
	first, next, err := b.List(ctx, claimsPrefix, "")
	newest := map[ID][]Claim{} // by history, in the order of their progress
	add := func(o bucket.Object) error {
		c, ok := parseClaim(o.Name)
		c.Modified = o.Modified
		list := newest[c.History]
		if i, seen := slices.BinarySearchFunc(list, c, compareClaims); ok && !seen {
			list = slices.Insert(list, i, c)
			newest[c.History] = slices.Delete(list, 0, max(len(list)-ClaimsListed, 0))
		}
		if len(newest) > historiesMax {
			return fmt.Errorf("there are more than %d", historiesMax)
		}
		return nil
	}
	for i := 0; i < len(first) && err == nil; i++ {
		err = add(first[i])
	}
	more := 0
	if next != "" {
		more = 2
	} else if sure {
		more = 1
	}
	for ; more > 0 && err == nil; more-- {
		err = bucket.Walk(ctx, b, claimsPrefix, add)
	}
	if err != nil {
		return nil, fmt.Errorf("list the stores in %v: %w", b, err)
	}
	var claims []Claim
	for _, history := range slices.Sorted(maps.Keys(newest)) {
		claims = append(claims, newest[history]...)
	}
	return claims, nil
}

func compareClaims(a, b Claim) int {
	return cmp.Or(cmp.Compare(a.Progress, b.Progress), cmp.Compare(a.Token, b.Token), cmp.Compare(a.Family, b.Family))
}

// DeleteClaims deletes the claims of a history with less than some progress, including those that a listing leaves out.
func DeleteClaims(ctx context.Context, b bucket.Bucket, history ID, progress int64) error {
	return bucket.Walk(ctx, b, claimsPrefix, func(o bucket.Object) error {
		if c, ok := parseClaim(o.Name); ok && c.History == history && c.Progress < progress {
			return b.Delete(ctx, o.Name)
		}
		return nil
	})
}

// Hold keeps segments that another history has uploaded, or one of its restore points.
type Hold struct {
	History ID   `json:"history"`
	All     bool `json:"all,omitempty"` // every segment of the history; the other fields are zero
	Key     Key  `json:"partition,omitzero"`
	// It keeps the segments with offsets in [From, To).
	From int64 `json:"from,omitempty"`
	To   int64 `json:"to,omitempty"`

	// With these fields the others are zero, so earlier releases take the entry for a hold of nothing.
	//
	// Point is the object of a restore point that is being restored, and Renewed the time in ms at which the restore
	// was last known to run.
	Point   string `json:"point,omitempty"`
	Renewed int64  `json:"renewed,omitempty"`
	Stopped bool   `json:"stopped,omitempty"` // no hold, but the mark that the store has stopped
}

// holdsBytesMax limits the content of a claim. That is enough for half a million partitions.
const holdsBytesMax = 64 << 20

// seal returns the content of a claim: a line of JSON, and a line with its CRC-32C.
func seal(text []byte) []byte { return fmt.Appendf(slices.Clip(text), "\n%08x\n", crc32c.Sum(text)) }

// Put stores the claim, and reads it back.
func (c Claim) Put(ctx context.Context, b bucket.Bucket, holds []Hold) error {
	text, err := json.Marshal(append([]Hold{}, holds...))
	if err != nil {
		return err
	}
	content := seal(text)
	if err := b.Put(ctx, c.Name(), bytes.NewReader(content), int64(len(content))); err != nil {
		return err
	}
	_, err = c.Holds(ctx, b)
	return err
}

// Holds reads the holds of the claim. It returns bucket.ErrNotFound if the claim was replaced meanwhile.
func (c Claim) Holds(ctx context.Context, b bucket.Bucket) ([]Hold, error) {
	entries, err := c.read(ctx, b)
	for i, h := range entries {
		if h.Point != "" { // the clock of either the restore or the bucket may be slow
			entries[i].Renewed = max(h.Renewed, c.Modified.UnixMilli())
		}
	}
	return slices.DeleteFunc(entries, isStopped), err
}

func isStopped(h Hold) bool { return h.Stopped }

// HasStopped reports whether a history has claims, and all of them have the mark of a stop.
func HasStopped(ctx context.Context, b bucket.Bucket, history ID) (stopped bool, err error) {
	claims, err := listClaims(ctx, b, true)
	for _, c := range claims {
		if c.History != history {
			continue
		}
		entries, err := c.read(ctx, b)
		if err != nil && !errors.Is(err, bucket.ErrNotFound) && !errors.Is(err, object.ErrDamaged) {
			return false, err
		}
		stopped = slices.ContainsFunc(entries, isStopped)
		if !stopped {
			break
		}
	}
	return stopped, err
}

func (c Claim) read(ctx context.Context, b bucket.Bucket) (entries []Hold, err error) {
	content := make([]byte, 4096)
	n, size, err := b.Get(ctx, c.Name(), 0, content)
	if err == nil && size > int64(n) && size <= holdsBytesMax {
		content = make([]byte, size)
		n, _, err = b.Get(ctx, c.Name(), 0, content)
	}
	if err != nil {
		return nil, err
	}
	text, _, _ := bytes.Cut(content[:n], []byte("\n"))
	if !bytes.Equal(seal(text), content[:n]) || json.Unmarshal(text, &entries) != nil {
		return nil, &storage.CorruptionError{File: fmt.Sprintf("%v/%s", b, c.Name()), Offset: -1, ReadableFrom: -1, Err: object.ErrDamaged}
	}
	return entries, nil
}

// Adopt puts the first claim of a restored copy, before its directory exists.
func Adopt(ctx context.Context, b bucket.Bucket, id Identity, holds []Hold) error {
	return Claim{Identity: id}.Put(ctx, b, holds)
}

// readHolds returns all claims, and the holds of those that match. Deletions rely on the result.
func readHolds(ctx context.Context, b bucket.Bucket, match func(Claim) bool) (claims []Claim, all []Hold, err error) {
	const tries = 5
	for range tries {
		if claims, err = listClaims(ctx, b, true); err != nil {
			break
		}
		all = nil
		for i := 0; i < len(claims) && err == nil; i++ {
			if match(claims[i]) {
				var holds []Hold
				holds, err = claims[i].Holds(ctx, b)
				all = append(all, holds...)
			}
		}
		if !errors.Is(err, bucket.ErrNotFound) {
			break
		}
	}
	return claims, all, err
}

// Others is what the other histories in a bucket need.
type Others struct {
	Claims []Claim // of all histories, as they were listed
	Points []Hold  // those that name a restore point

	owned map[ID]bool // by a claim
	all   map[ID]bool // held completely
	held  map[heldPartition][]Hold
}

type heldPartition struct {
	history ID
	key     Key
}

// ReadOthers reads the claims of all histories but one. related are histories that may have lost their
// claims, as they do in a mirror of the bucket. One that still has restore points is not forgotten, and
// keeps all segments of the related histories, because its holds are not known.
func ReadOthers(ctx context.Context, b bucket.Bucket, self ID, related ...ID) (*Others, error) {
	claims, holds, err := readHolds(ctx, b, func(c Claim) bool { return c.History != self })
	if err != nil {
		return nil, err
	}
	o := &Others{Claims: claims, owned: map[ID]bool{}, all: map[ID]bool{}, held: map[heldPartition][]Hold{}}
	for _, c := range claims {
		o.owned[c.History] = c.History != self
	}
	for _, h := range holds {
		switch p := (heldPartition{h.History, h.Key}); {
		case h.Point != "":
			o.Points = append(o.Points, h)
		case h.All:
			o.all[h.History] = true
		default:
			o.held[p] = append(o.held[p], h)
		}
	}
	for _, history := range related {
		if o.owned[history] || history == self {
			continue
		}
		points, next, err := b.List(ctx, PointsPrefix(history), "")
		if err != nil {
			return nil, err
		}
		if len(points) > 0 || next != "" {
			for _, id := range related {
				o.all[id] = true
			}
			break
		}
	}
	return o, nil
}

// NeedAll reports whether another history may need every object below the name of a history.
func (o *Others) NeedAll(history ID) bool { return o.owned[history] || o.all[history] }

// Need reports whether another history may need a segment.
func (o *Others) Need(n Name) bool {
	return o.NeedAll(n.History) ||
		slices.ContainsFunc(o.held[heldPartition{n.History, n.Key}], func(h Hold) bool { return n.Base < h.To && h.From < n.Next })
}

// Forget removes a history that no store will use again: its restore points, its claim, and its segments
// unless another history holds them. It can be interrupted and called again.
func Forget(ctx context.Context, b bucket.Bucket, history ID) error {
	// The points go first. A restore that still finds its point has put its holds before they are read below.
	if err := deletePoints(ctx, b, history); err != nil {
		return err
	}
	_, inherited, err := readHolds(ctx, b, func(c Claim) bool { return c.History == history })
	if err != nil && !errors.Is(err, object.ErrDamaged) { // then its ancestors keep their segments
		return err
	}
	folders := []ID{history}
	for _, h := range inherited {
		if !slices.Contains(folders, h.History) {
			folders = append(folders, h.History)
		}
	}
	// A store that has lost its claim may need any of these segments, and only its points show that it exists.
	related := slices.Clone(folders)
	err = bucket.Walk(ctx, b, "", func(o bucket.Object) error {
		if id, ok := HistoryOf(o.Name); ok && !slices.Contains(related, id) {
			related = append(related, id)
		}
		return nil
	})
	if err != nil {
		return err
	}
	others, err := ReadOthers(ctx, b, history, related...)
	if err != nil {
		return err
	}
	for _, folder := range folders {
		if others.NeedAll(folder) {
			continue
		}
		err := bucket.Walk(ctx, b, SegmentsPrefix(folder), func(o bucket.Object) error {
			if n, ok := ParseObject(o.Name); ok && !others.Need(n) {
				return b.Delete(ctx, o.Name)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return DeleteClaims(ctx, b, history, math.MaxInt64) // last, so that the history is listed until nothing is left to do
}

// deletePoints removes all restore points of a history.
func deletePoints(ctx context.Context, b bucket.Bucket, history ID) error {
	for _, prefix := range []string{PointsPrefix(history), PacksPrefix(history)} {
		if err := bucket.Walk(ctx, b, prefix, func(o bucket.Object) error { return b.Delete(ctx, o.Name) }); err != nil {
			return err
		}
	}
	return nil
}

// HistoryOf returns the history below whose name an object is, and whether there is one.
func HistoryOf(object string) (ID, bool) {
	folder, _, found := strings.Cut(object, "/")
	id, err := ParseID(folder)
	return id, found && err == nil
}

// ParseObject returns the segment to which an object belongs, and whether it belongs to one.
func ParseObject(name string) (Name, bool) {
	name, ok := object.SegmentName(name)
	if !ok {
		return Name{}, false
	}
	return ParseName(name)
}
