package cleanmodel

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog/batch"
)

// Batch is a decoded batch.
type Batch struct {
	batch.Header
	Bytes   batch.Batch
	Marker  *batch.Marker // nil for data, and for a control batch without its record
	Records []Record
}

// Record is a decoded record.
type Record struct {
	Offset, Timestamp   int64
	Key, Value, Headers string
	NullKey, NullValue  bool
}

// Decode decodes a copy of a batch.
func Decode(b batch.Batch) (*Batch, error) {
	if err := b.Check(); err != nil {
		return nil, err
	}
	d := &Batch{Header: b.Header(), Bytes: bytes.Clone(b)}
	m, ok, err := batch.ReadMarker(b)
	if err != nil {
		return nil, err
	}
	if ok {
		d.Marker = &m
	}
	var records batch.Records
	defer records.Close()
	for records.Reset(b); records.Next(); {
		r := records.Record()
		one := Record{Offset: r.Offset, Timestamp: r.Timestamp, Key: string(r.Key), Value: string(r.Value), NullKey: r.Key == nil, NullValue: r.Value == nil}
		for name, value := range r.Headers.All() {
			one.Headers += fmt.Sprintf("%q=%q,%t;", name, value, value == nil)
		}
		d.Records = append(d.Records, one)
	}
	return d, records.Err()
}

// DecodeAll decodes batches that follow each other.
func DecodeAll(raw []byte) (all []*Batch, err error) {
	for len(raw) > 0 {
		b, err := batch.Parse(raw)
		if err != nil {
			return nil, err
		}
		d, err := Decode(b)
		if err != nil {
			return nil, fmt.Errorf("offset %d: %w", b.BaseOffset(), err)
		}
		all, raw = append(all, d), raw[len(b):]
	}
	return all, nil
}

// ReadDir decodes the segments in the directory of a partition that is closed.
func ReadDir(dir string) (all []*Batch, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		if filepath.Ext(e.Name()) != ".log" {
			continue
		}
		raw, err := os.ReadFile(filepath.Join(dir, e.Name()))
		if err != nil {
			return nil, err
		}
		more, err := DecodeAll(raw)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", filepath.Join(dir, e.Name()), err)
		}
		all = append(all, more...)
	}
	return all, nil
}

func (b *Batch) String() string {
	kind := "batch"
	if b.IsControl() {
		kind = "marker"
	}
	return fmt.Sprintf("%s %d to %d of producer %d, with %d records", kind, b.BaseOffset, b.LastOffset(), b.Producer.ID, len(b.Records))
}

// horizonFlag is the attribute of a batch whose base timestamp is its delete horizon.
const horizonFlag = 1 << 6

// identity returns the fields of the header that no cleaner changes. A batch without records has
// no codec.
func (b *Batch) identity(empty bool) batch.Header {
	h := b.Header
	h.Size, h.CRC, h.BaseTimestamp, h.MaxTimestamp, h.RecordCount = 0, 0, 0, 0, 0
	if h.Attributes &^= horizonFlag; empty {
		h.Attributes &^= 7
	}
	return h
}

// Same returns the first difference between the records of two compacted copies of a log, and
// between the headers of their batches. Compressed bytes and the times of delete horizons may differ.
//
// A cleaner may keep the header of any batch, and with it the marker of its transaction. So got may
// have up to spare batches without records that want lacks, and as many markers.
func Same(got, want []*Batch, spare int) error {
	got, gotEmpty, gotMarkers := split(got)
	want, wantEmpty, wantMarkers := split(want)
	for i := range min(len(got), len(want)) {
		g, w := got[i], want[i]
		switch {
		case g.identity(false) != w.identity(false) || g.MaxTimestamp != w.MaxTimestamp || g.HasDeleteHorizon() != w.HasDeleteHorizon():
			return fmt.Errorf("%s has the header %+v, want %+v", g, g.Header, w.Header)
		case !slices.Equal(g.Records, w.Records):
			return fmt.Errorf("%s has %+v, want %+v", g, g.Records, w.Records)
		}
	}
	if len(got) != len(want) || gotEmpty > wantEmpty+spare || gotMarkers > wantMarkers+spare {
		return fmt.Errorf("%d batches with data, %d empty ones and %d markers, want %d, %d and %d", len(got), gotEmpty, gotMarkers, len(want), wantEmpty, wantMarkers)
	}
	return nil
}

// split returns the batches with data, and counts the others.
func split(all []*Batch) (data []*Batch, empty, markers int) {
	for _, b := range all {
		switch {
		case len(b.Records) == 0:
			empty++
		case b.IsControl():
			markers++
		default:
			data = append(data, b)
		}
	}
	return data, empty, markers
}
