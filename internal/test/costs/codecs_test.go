package costs

import (
	"fmt"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
)

// event returns a value that compresses as JSON does. Its size varies around 250 bytes.
func event(n int) []byte {
	text := fmt.Appendf(nil, `{"id":%d`, n)
	for field := range 10 + n%13 {
		text = fmt.Appendf(text, `,"field-%d":%d`, field, n*field%997)
	}
	return append(text, '}')
}

// compressed returns a shape whose orders are in batches of so many events.
func compressed(codec batch.Codec, events int) shape {
	name := fmt.Sprintf("%v, %d", codec, events)
	return shape{name: name, usual: 20, grows: records, build: func(c *client, n int) {
		o := batch.Plain
		o.Codec = codec
		for i := range n {
			c.builder.Reset(nil, o)
			for k := range events {
				c.builder.Add(time.Now().UnixMilli(), nil, event(i+k))
			}
			must(c.store.Append(ctx, first, must(c.builder.Finish()), oncelog.AppendOptions{}))
		}
	}}
}

// codecSections returns the sections that read compressed batches.
func codecSections(w *twin) []section {
	// The product keeps no zstd coder that it has created in a bubble, so the rows would count one for each batch.
	packed := must(batch.Compress(nil, event(0), batch.CodecZstd, 0))
	must(batch.Decompress(nil, packed, batch.CodecZstd, 0))

	o := operation{name: "Scan of compressed batches", run: func(s *site) {
		s.repeat(1, func() { expect("records", scan(s.store), s.sample.records) })
	}}
	n := needs{touches: records, why: "A shape has the codec and the records in a batch. Its size is the number of batches."}
	samples := pairsOf(compressed(batch.CodecZstd, 1), compressed(batch.CodecZstd, 100), compressed(batch.CodecSnappy, 100))
	return []section{{o.name, n, samples, onSite(o, asLibrary), w}}
}
