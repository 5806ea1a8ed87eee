package dump

import (
	"errors"
	"fmt"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/vfs"
)

// open opens a file and returns its size.
func (d *dumper) open(path string) (vfs.File, int64, error) {
	f, err := d.openSegment(path)
	if err != nil {
		return nil, 0, ui.Unreadable(path, err)
	}
	size, err := f.Size()
	if err != nil {
		return nil, 0, errors.Join(ui.Unreadable(path, err), f.Close())
	}
	return f, size, nil
}

// decide adds the transactions of a segment file to the decisions.
func (d *dumper) decide(path string) error {
	f, size, err := d.open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	return d.decided.readLog(f, size)
}

// log prints the batches of a segment file, and with --records their records.
func (d *dumper) log(path string) error {
	f, size, err := d.open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	d.Out.File(path)
	var records batch.Records
	defer records.Close()
	batches, count, next, unfinished := int64(0), int64(0), int64(-1), int64(-1)
	tail, err := logscan.Batches(f, 0, size, false, func(b batch.Batch, pos int64) (more bool, err error) {
		damage := b.Check()
		if damage != nil && d.beingWritten(f, size, pos, next) {
			unfinished = pos
			return false, nil
		}
		if damage == nil {
			next = b.NextOffset()
		}
		batches++
		count += int64(b.RecordCount())
		d.batch(pos, b, damage)
		if d.records {
			d.batchRecords(&records, pos, b)
		}
		d.Progress.Add(path, int64(len(b)))
		return !d.Out.Failed(), nil
	})
	if d.Out.Failed() {
		return ui.ErrOutput
	}
	if err != nil {
		return ui.Unreadable(path, err)
	}
	d.Out.Begin("summary")
	d.Out.Int("batches", batches)
	d.Out.Int("records", count)
	d.Out.Int("bytes", size)
	d.Out.End()
	d.heldOf(path)
	if tail.Kind == logscan.TailInvalid && d.beingWritten(f, size, tail.Pos, next) {
		unfinished = tail.Pos
	}
	if unfinished >= 0 {
		d.tail("torn", unfinished, size-unfinished, "it is being written: the directory is in use")
		return nil
	}
	return d.logTail(path, tail, size-tail.Pos)
}

// logTail reports the rest bytes that follow the last batch.
func (d *dumper) logTail(path string, t logscan.Tail, rest int64) error {
	if t.Kind == logscan.TailZeros && rest < batch.OverheadSize {
		t.Kind = logscan.TailTorn // these may be the first bytes of a base offset
	}
	switch t.Kind {
	case logscan.TailZeros:
		d.tail("zeros", t.Pos, rest, "allocated and not written")
	case logscan.TailTorn:
		d.tail("torn", t.Pos, rest, t.Err.Error())
	case logscan.TailInvalid:
		d.damage(damageFraming, t.Pos, rest, t.Err.Error())
	case logscan.TailLegacy:
		d.tail("legacy", t.Pos, rest, t.Err.Error())
		return fmt.Errorf("%s at byte %d: %w; let a Kafka of version 3 rewrite the topic, or copy it to a new one", path, t.Pos, t.Err)
	}
	return nil
}

// batch prints the header of a batch, and reports damage, which is the result of its Check.
func (d *dumper) batch(pos int64, b batch.Batch, damage error) {
	h := b.Header()
	crcOK := damage == nil || b.CheckCRC() == nil
	o := d.Out
	o.Begin("batch")
	o.Int("pos", pos)
	o.Int("bytes", int64(h.Size))
	o.Int("base_offset", h.BaseOffset)
	o.Int("last_offset", h.LastOffset())
	o.Int("records", int64(h.RecordCount))
	o.Int("leader_epoch", int64(h.LeaderEpoch))
	o.Int("producer_id", h.Producer.ID)
	o.Int("epoch", int64(h.Producer.Epoch))
	o.Int("base_sequence", int64(h.BaseSequence))
	o.Int("last_sequence", int64(h.LastSequence()))
	o.Bool("transactional", h.IsTransactional())
	o.Bool("control", h.IsControl())
	o.String("codec", h.Codec().String())
	o.String("ts_type", h.Timestamps().String())
	o.Int("max_ts", h.MaxTimestamp)
	if h.HasDeleteHorizon() {
		// The field has the horizon, and the timestamps are relative to it.
		o.OptionalInt("base_ts", 0, false)
		o.Int("delete_horizon_ms", h.BaseTimestamp)
	} else {
		o.Int("base_ts", h.BaseTimestamp)
		o.OptionalInt("delete_horizon_ms", 0, false)
	}
	o.Int("attributes", int64(h.Attributes))
	o.Int("magic", batch.Magic)
	o.Int("crc", int64(h.CRC))
	o.Bool("crc_ok", crcOK)
	o.End()
	switch {
	case !crcOK:
		d.damage(damageChecksum, pos, int64(h.Size), damage.Error())
	case damage != nil:
		d.damage(damageBatch, pos, int64(h.Size), damage.Error())
	}
}

// batchRecords prints the records of a batch.
func (d *dumper) batchRecords(records *batch.Records, pos int64, b batch.Batch) {
	records.Reset(b)
	for records.Next() {
		d.record(b, records.Record())
	}
	if err := records.Err(); err != nil {
		d.damage(damageRecords, pos, int64(len(b)), err.Error())
	}
}

// record prints one record. Tables omit the columns that repeat the batch.
func (d *dumper) record(b batch.Batch, r *batch.Record) {
	o := d.Out
	o.BeginChild("record")
	o.Int("offset", r.Offset)
	o.Int("ts", r.Timestamp)
	if o.JSON {
		o.String("ts_type", b.Timestamps().String())
		o.Int("leader_epoch", int64(b.LeaderEpoch()))
		o.Int("producer_id", b.ProducerID())
		o.Int("epoch", int64(b.ProducerEpoch()))
	}
	o.Int("sequence", int64(sequence(b, r)))
	committed := d.decided != nil && !b.IsControl()
	o.OptionalBool("committed", committed && d.decided.isCommitted(b, r.Offset, d.lastStable), committed)
	if b.IsControl() {
		o.Object("control", controlOf(r))
		o.Bytes("key", r.Key)
		o.Bytes("value", r.Value)
	} else {
		key, value := d.decoder.decode(r.Key, r.Value)
		o.Object("control", nil)
		o.Decoded("key", r.Key, key)
		o.Decoded("value", r.Value, value)
	}
	o.Headers("headers", r)
	if d.decoder == decodeShares {
		o.Object("accepts", acceptedBy(r))
	}
	o.End()
}

// sequence returns the sequence of one record, or None if the batch has none.
func sequence(b batch.Batch, r *batch.Record) int32 {
	if b.BaseSequence() == batch.None || r.OffsetDelta < 0 {
		return batch.None
	}
	return batch.AddSequence(b.BaseSequence(), r.OffsetDelta)
}
