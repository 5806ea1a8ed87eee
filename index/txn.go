package index

import (
	"encoding/binary"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
)

// TxnEntrySize is the size of an entry of .txnindex, in bytes.
const TxnEntrySize = 34

const (
	posTxnVersion    = 0
	posTxnProducerID = 2
	posTxnFirst      = 10
	posTxnLast       = 18
	posTxnLastStable = 26

	txnVersion = 0
)

// AbortedTxn is the part of an aborted transaction in one partition.
type AbortedTxn struct {
	ProducerID int64
	First      int64 // offset of its first record in the partition
	Last       int64 // offset of the ABORT marker
	LastStable int64 // the last stable offset when the marker was appended
}

// Txn is the transaction index of one segment: the aborted transactions whose marker is
// in that segment. One goroutine at a time may call Append; all other methods are safe
// for concurrent use.
type Txn struct {
	base int64
	file file

	// Both are written before the entry that requires the change is published, so a
	// reader that sees the entry sees the change (see type file). Those of a view are
	// written under verify.
	minima    minima
	unordered atomic.Bool // a view has a bad entry, or LastStable is not in order: searches read all entries

	verify sync.Once // of a view: builds its minima and checks its entries
	defect error     // of a view: what verify found
}

// NewTxn returns an empty index in memory form for the segment with that base offset.
func NewTxn(base int64) *Txn {
	return &Txn{base: base, file: file{entrySize: TxnEntrySize}}
}

// ViewTxn returns an index that reads the bytes of a finished file in place. b must not
// change while the index is in use. ViewTxn ignores a torn entry at the end. It checks
// only the first and the last entry; Check checks all. It returns a *FormatError for an
// unknown version, a marker below the segment, or a transaction without records.
func ViewTxn(base int64, b []byte) (*Txn, error) {
	x := NewTxn(base)
	x.file.seal(b)
	n := x.Len()
	if n == 0 {
		return x, nil
	}
	for _, i := range [...]int{0, n - 1} {
		if err := x.check(i, AbortedTxn{Last: base - 1, LastStable: math.MinInt64}); err != nil {
			return nil, err
		}
	}
	return x, nil
}

// LoadTxn returns an index in memory form from the bytes of a file that may end in zeros or garbage, such as the file
// of an active segment or a file left by a crash. It copies entries from the front as long as they are valid, in
// order, and have their marker below endOffset, and ignores the rest. The index does not keep b.
func LoadTxn(base int64, b []byte, endOffset int64) *Txn {
	x := NewTxn(base)
	for ; len(b) >= TxnEntrySize; b = b[TxnEntrySize:] {
		e := decodeTxn(b)
		if versionOf(b) != txnVersion || e.Last >= endOffset || x.Append(e) != nil {
			break
		}
	}
	return x
}

// Append appends an entry. It returns ErrUnordered if the marker is not above that of the
// last entry, if the marker is below the base offset of the segment, or if the
// transaction does not begin below its marker. It returns ErrReadOnly for a view.
func (x *Txn) Append(t AbortedTxn) error {
	if x.file.sealed {
		return ErrReadOnly
	}
	last, ok := x.Last()
	if !ok {
		last = AbortedTxn{Last: x.base - 1, LastStable: math.MinInt64}
	}
	if t.Last <= last.Last || t.First >= t.Last {
		return fmt.Errorf("append aborted transaction [%d, %d] behind one that ends at %d: %w", t.First, t.Last, last.Last, ErrUnordered)
	}
	if t.LastStable < last.LastStable {
		// A log does not produce this. If it happens, a slow search is better than one
		// that misses a transaction.
		x.unordered.Store(true)
	}
	b := x.file.slot()
	binary.BigEndian.PutUint16(b[posTxnVersion:], txnVersion)
	binary.BigEndian.PutUint64(b[posTxnProducerID:], uint64(t.ProducerID))
	binary.BigEndian.PutUint64(b[posTxnFirst:], uint64(t.First))
	binary.BigEndian.PutUint64(b[posTxnLast:], uint64(t.Last))
	binary.BigEndian.PutUint64(b[posTxnLastStable:], uint64(t.LastStable))
	x.minima.add(&x.file, x.file.len())
	x.file.publish()
	return nil
}

// Overlapping appends to dst the transactions that end at or above from and begin below
// upper, in the order of their markers. The search ends at the first entry whose last
// stable offset is at or above upper, and in that case complete is true. All transactions below upper had ended when
// that entry was written, so the caller need not search later segments.
//
// The cost is that of a binary search plus the transactions found. It does not grow with
// the number of aborted transactions outside the range, even if one long transaction spans many others. Overlapping
// allocates only if dst is too small. The first call on a view reads all of its entries.
func (x *Txn) Overlapping(dst []AbortedTxn, from, upper int64) (_ []AbortedTxn, complete bool) {
	n := x.Len()
	x.verified()
	if x.unordered.Load() {
		return x.scan(dst, n, from, upper)
	}
	lo := x.file.searchInt64(n, posTxnLast, from)
	end := x.file.searchInt64(n, posTxnLastStable, upper)
	if complete = end < n; complete {
		end++ // the entry that ends the search can itself overlap the range
	}
	for i := lo; ; i++ {
		i = x.minima.nextBelow(&x.file, i, end, n, upper)
		if i >= end {
			return dst, complete
		}
		dst = append(dst, x.At(i))
	}
}

// scan does the same as Overlapping for entries in any order.
func (x *Txn) scan(dst []AbortedTxn, n int, from, upper int64) (_ []AbortedTxn, complete bool) {
	for i := range n {
		t := x.At(i)
		if t.Last >= from && t.First < upper {
			dst = append(dst, t)
		}
		if t.LastStable >= upper {
			return dst, true
		}
	}
	return dst, false
}

// MinFirst returns the smallest first offset of all entries, or math.MaxInt64 if there is
// none.
func (x *Txn) MinFirst() int64 {
	n := x.Len()
	x.verified()
	return x.minima.lowest(&x.file, n)
}

// Len returns the number of entries.
func (x *Txn) Len() int { return x.file.len() }

// At returns entry i, counted from 0. i must be below an earlier result of Len.
func (x *Txn) At(i int) AbortedTxn { return decodeTxn(x.file.entry(i)) }

// Last returns the last entry, or false if there is none.
func (x *Txn) Last() (AbortedTxn, bool) {
	n := x.Len()
	if n == 0 {
		return AbortedTxn{}, false
	}
	return x.At(n - 1), true
}

// Truncated returns a new index in memory form with the transactions whose marker is
// below offset.
func (x *Txn) Truncated(offset int64) *Txn {
	return LoadTxn(x.base, x.AppendTo(nil, 0), offset)
}

// AppendTo appends the entries [from, Len) to dst, as the bytes of the file.
func (x *Txn) AppendTo(dst []byte, from int) []byte { return x.file.appendTo(dst, from) }

// Check checks every entry. It returns a *FormatError for the first that has an unknown
// version or is out of order. Only a view can contain such an entry. After Check, the first search in a view need not
// read all entries.
func (x *Txn) Check() error {
	x.verified()
	return x.defect
}

// verified builds the minima of a view and checks its entries, once.
func (x *Txn) verified() {
	if !x.file.sealed {
		return
	}
	x.verify.Do(func() {
		before := AbortedTxn{Last: x.base - 1, LastStable: math.MinInt64}
		for i := range x.Len() {
			x.minima.add(&x.file, i)
			if err := x.check(i, before); err != nil && x.defect == nil {
				x.defect = err
				x.unordered.Store(true)
			}
			before = x.At(i)
		}
	})
}

// check returns a *FormatError unless entry i is valid and may follow the entry before.
func (x *Txn) check(i int, before AbortedTxn) error {
	b := x.file.entry(i)
	pos := int64(i) * TxnEntrySize
	if v := versionOf(b); v != txnVersion {
		return &FormatError{kindTxn, pos, fmt.Sprintf("version %d is unknown", v)}
	}
	t := decodeTxn(b)
	if t.Last <= before.Last || t.First >= t.Last || t.LastStable < before.LastStable {
		return &FormatError{kindTxn, pos, fmt.Sprintf("transaction [%d, %d], last stable %d, behind one that ends at %d, last stable %d",
			t.First, t.Last, t.LastStable, before.Last, before.LastStable)}
	}
	return nil
}

func versionOf(b []byte) int16 { return int16(binary.BigEndian.Uint16(b[posTxnVersion:])) }

func decodeTxn(b []byte) AbortedTxn {
	return AbortedTxn{
		ProducerID: int64(binary.BigEndian.Uint64(b[posTxnProducerID:])),
		First:      int64(binary.BigEndian.Uint64(b[posTxnFirst:])),
		Last:       int64(binary.BigEndian.Uint64(b[posTxnLast:])),
		LastStable: int64(binary.BigEndian.Uint64(b[posTxnLastStable:])),
	}
}
