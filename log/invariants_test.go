package log

import (
	"strings"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/invariant"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
	"github.com/oncelog/oncelog/internal/vfs"
)

func TestAssertions_OfProducersFail(t *testing.T) {
	if !invariant.Enabled {
		t.Skip("assertions need the build tag invariants")
	}
	l, err := Open("t-0", Options{FS: vfs.NewMem()})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close(t.Context())
	p := batch.Producer{ID: 7, Epoch: 1}
	d := batch.Draft{BuilderOptions: batch.BuilderOptions{Producer: p, Transactional: true}, Records: []batch.DraftRecord{{Timestamp: 1}}}
	b, _ := d.Build(nil)
	guard, _, _ := l.Guard(p, 0, false)
	if _, err := l.Append(t.Context(), b, AppendOptions{Guard: guard}); err != nil {
		t.Fatal(err)
	}
	if _, err := l.AppendMarker(t.Context(), batch.Marker{Producer: p}, MarkerOptions{}); err != nil {
		t.Fatal(err)
	}
	var marker batch.Header
	marker.Decode(batch.AppendMarker(nil, batch.Marker{Producer: p}))
	marker.BaseOffset = 1
	l.assertIndexed(&marker, 0)
	accept := func(epoch int16, sequence int32) {
		l.assertInSequence(&producerstate.Request{Header: &batch.Header{Producer: batch.Producer{ID: p.ID, Epoch: epoch}, BaseSequence: sequence}})
	}
	for _, c := range []struct {
		rule string
		call func()
	}{
		{"out of sequence", func() { accept(1, 2) }},
		{"out of sequence", func() { accept(2, 1) }},
		{"out of sequence", func() { accept(0, 0) }},
		{"aborts nothing", func() { l.assertIndexed(&marker, batch.None) }},
		{"for a marker that aborts {", func() { l.assertIndexed(&marker, 1) }},
	} {
		t.Run(c.rule, func(t *testing.T) {
			defer invariant.AllowRecover()()
			defer func() {
				if text, _ := recover().(string); !strings.Contains(text, c.rule) {
					t.Errorf("the panic is %q", text)
				}
			}()
			c.call()
		})
	}
}
