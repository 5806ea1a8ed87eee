package dump

import (
	"errors"
	"math"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/offline"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/vfs"
)

// entries reads an index file, without the zeros and the incomplete entry at its end.
func (d *dumper) entries(path string, entrySize int) (b []byte, size int64, err error) {
	b, err = vfs.ReadFile(d.fs, path, offline.IndexBytesMax)
	if err != nil {
		return nil, 0, ui.Unreadable(path, err)
	}
	d.Progress.Add(path, int64(len(b)))
	d.Out.File(path)
	size = int64(len(b))
	zeros := zeroTail(b)
	used := (len(b) - zeros + entrySize - 1) / entrySize * entrySize // an entry may end in zeros
	whole := min(used, len(b)/entrySize*entrySize)
	return b[:whole], size, nil
}

// indexTail prints what follows the used part of an index file.
func (d *dumper) indexTail(path string, used int, size int64, entrySize int) error {
	rest := size - int64(used)
	if rest == 0 {
		return nil
	}
	f, _, err := d.open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	zeros, err := logscan.OnlyZeros(f, int64(used), size)
	if err != nil {
		return ui.Unreadable(path, err)
	}
	if zeros {
		d.tail("zeros", int64(used), rest, "allocated and not written")
	} else {
		d.tail("torn", int64(used), rest, "not a whole entry")
	}
	return nil
}

// indexDamage reports the error of an index. size is that of the file.
func (d *dumper) indexDamage(err error, size int64) {
	if err == nil {
		return
	}
	pos := int64(0)
	if f, ok := errors.AsType[*index.FormatError](err); ok {
		pos = f.Pos
	}
	d.damage(damageIndex, pos, size-pos, err.Error())
}

// offsetIndex prints an .index file. If it is damaged, it prints the valid entries before the
// damage.
func (d *dumper) offsetIndex(path string, base int64) error {
	b, size, err := d.entries(path, index.OffsetEntrySize)
	if err != nil {
		return err
	}
	x, damage := index.ViewOffset(base, b)
	if damage != nil {
		x = index.LoadOffset(base, b, math.MaxInt64, math.MaxInt64)
	} else {
		damage = x.Check()
	}
	for i := range x.Len() {
		e := x.At(i)
		d.Out.Begin("offset_index")
		d.Out.Int("offset", e.Offset)
		d.Out.Int("pos", e.Pos)
		d.Out.End()
	}
	d.summary(x.Len(), size)
	d.indexDamage(damage, size)
	return d.indexTail(path, len(b), size, index.OffsetEntrySize)
}

// timeIndex prints a .timeindex file.
func (d *dumper) timeIndex(path string, base int64) error {
	b, size, err := d.entries(path, index.TimeEntrySize)
	if err != nil {
		return err
	}
	x, damage := index.ViewTime(base, b)
	if damage != nil {
		x = index.LoadTime(base, b, math.MaxInt64)
	} else {
		damage = x.Check()
	}
	for i := range x.Len() {
		e := x.At(i)
		d.Out.Begin("time_index")
		d.Out.Int("ts", e.Timestamp)
		d.Out.Int("offset", e.Offset)
		d.Out.End()
	}
	d.summary(x.Len(), size)
	d.indexDamage(damage, size)
	return d.indexTail(path, len(b), size, index.TimeEntrySize)
}

// txnIndex prints a .txnindex file: the aborted transactions whose markers are in the
// segment.
func (d *dumper) txnIndex(path string, base int64) error {
	b, size, err := d.entries(path, index.TxnEntrySize)
	if err != nil {
		return err
	}
	x, damage := index.ViewTxn(base, b)
	if damage != nil {
		x = index.LoadTxn(base, b, math.MaxInt64)
	} else {
		damage = x.Check()
	}
	for i := range x.Len() {
		e := x.At(i)
		d.Out.Begin("aborted_txn")
		d.Out.Int("producer_id", e.ProducerID)
		d.Out.Int("first_offset", e.First)
		d.Out.Int("last_offset", e.Last)
		d.Out.Int("lso", e.LastStable)
		d.Out.End()
	}
	d.summary(x.Len(), size)
	d.indexDamage(damage, size)
	return d.indexTail(path, len(b), size, index.TxnEntrySize)
}

// zeroTail returns the number of zeros at the end of b.
func zeroTail(b []byte) int {
	n := 0
	for n < len(b) && b[len(b)-1-n] == 0 {
		n++
	}
	return n
}
