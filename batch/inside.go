package batch

import "github.com/oncelog/oncelog/internal/basics/owner"

// recordsInside has the operations that only this module may call. owner.Inside returns it.
type (
	recordsInside struct{ Of *Records }
	recordsAccess = owner.Access[recordsInside]
)

// Encoded returns the bytes of the current record, and the number of bytes that follow them among the records.
func (in recordsInside) Encoded() (record []byte, following int) {
	r := in.Of
	return r.b[int(r.pos)-r.record.Size : r.pos], len(r.b) - int(r.pos)
}

// DecodeAlone decodes a result of Encoded, or returns nil. Without its batch, the record has no offset or timestamp.
func (in recordsInside) DecodeAlone(record []byte) *Record {
	r := in.Of
	r.b, r.count, r.stop = record, 1, 1
	r.pos, r.index, r.err, r.source = 0, 0, nil, nil
	if !r.Next() {
		return nil
	}
	return &r.record
}
