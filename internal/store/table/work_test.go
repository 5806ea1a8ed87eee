package table

import (
	"errors"
	"testing"

	"github.com/oncelog/oncelog/batch"
)

// Reading is limited like putting, and a key that is refused leaves no row.
func TestWork_Limit(t *testing.T) {
	var w Work
	v := w.View(&Table{})
	w.bytes = WorkBytesMax - 2*rowOverhead - 3
	for _, c := range []struct {
		key  string
		want error
	}{{"a", nil}, {"bbb", batch.ErrTooLarge}, {"bb", nil}, {"a", nil}, {"", batch.ErrTooLarge}} {
		err := v.noteRead(&query{digest: DigestOf([]byte(c.key)), key: []byte(c.key)})
		if !errors.Is(err, c.want) {
			t.Errorf("the key %q gets %v, want %v", c.key, err, c.want)
		}
	}
	if len(v.rows) != 2 {
		t.Errorf("the view has %d rows, want 2", len(v.rows))
	}
	w.Reset()
	if err := w.grow(WorkBytesMax); err != nil {
		t.Errorf("the next transaction gets %v", err)
	}
}
