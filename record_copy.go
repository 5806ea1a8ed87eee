package oncelog

import "github.com/oncelog/oncelog/internal/basics/poison"

// lentCopy has the key, value and headers of a lent record under the race detector; see package poison. The original
// cannot be overwritten, because it may be in a mapped segment, or be read again. In other builds, its methods do nothing.
type lentCopy struct {
	fields  []byte // the key and the value
	headers []byte
}

// lend overwrites the last record, and makes r point to a copy.
func (c *lentCopy) lend(r *Record) {
	if !poison.IsEnabled {
		return
	}
	c.end()
	c.fields = append(append(c.fields, r.Key...), r.Value...)
	key, end := len(r.Key), len(c.fields)
	if key > 0 {
		r.Key = c.fields[:key:key]
	}
	if end > key {
		r.Value = c.fields[key:end:end]
	}
	r.Headers, c.headers = r.Headers.CloneTo(c.headers)
}

// end overwrites the record.
func (c *lentCopy) end() {
	if !poison.IsEnabled {
		return
	}
	poison.Overwrite(c.fields)
	clear(c.headers) // Zeros are valid headers, with empty keys and values.
	c.fields = c.fields[:0]
	c.headers = c.headers[:0]
}
