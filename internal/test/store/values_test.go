package store

import (
	"time"

	"github.com/oncelog/oncelog/batch"
)

// must returns v and panics on an error.
func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// recordsOf builds a batch of records without keys.
func recordsOf(o batch.BuilderOptions, values ...string) batch.Batch {
	var w batch.Builder
	w.Reset(nil, o)
	for _, v := range values {
		w.Add(time.Now().UnixMilli(), nil, []byte(v))
	}
	b, err := w.Finish()
	if err != nil {
		panic(err) // only for no records, or far too many
	}
	return b
}
