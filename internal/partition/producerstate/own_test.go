package producerstate

import (
	"testing"

	"github.com/oncelog/oncelog/batch"
)

// TestOnlyOwn checks rule M6 in a partition whose producer 1 has epoch 5, and a marker of coordinator epoch 3.
func TestOnlyOwn(t *testing.T) {
	for name, c := range map[string]struct {
		isOpen, tv2 bool
		id          int64
		epoch       int16
		coordinator int32
		want        error
	}{
		"own":                    {true, false, 1, 5, 3, nil},
		"own, version 2":         {true, true, 1, 6, 3, nil},
		"newer coordinator":      {true, true, 1, 6, 4, nil},
		"older coordinator":      {true, true, 1, 6, 2, ErrNotOwnTxn},
		"earlier one":            {true, false, 1, 6, 3, ErrNotOwnTxn},
		"earlier one, version 2": {true, true, 1, 7, 3, ErrNotOwnTxn},
		"later one":              {true, false, 1, 4, 3, ErrNotOwnTxn},
		"later one, version 2":   {true, true, 1, 5, 3, ErrNotOwnTxn},
		"none open":              {false, true, 1, 6, 3, ErrNotOwnTxn},
		"unknown producer":       {true, true, 2, 0, 3, ErrNotOwnTxn},
	} {
		table := New(Options{})
		p := batch.Producer{ID: 1, Epoch: 5}
		h, m := markerBatch(0, p, true, 3)
		table.Apply(h, m, 0)
		if c.isOpen {
			table.ApplyData(dataBatch(1, p, 0, 1, true), 0)
		}
		h, m = markerBatch(2, batch.Producer{ID: c.id, Epoch: c.epoch}, true, c.coordinator)
		v, err := table.Check(&Request{Header: h, Marker: m, Origin: OriginCoordinator, TV2: c.tv2, OnlyOwn: true})
		if err != c.want || err == nil && v.Kind != Accept {
			t.Errorf("%s: got %+v, %v, want %v", name, v, err, c.want)
		}
	}
}
