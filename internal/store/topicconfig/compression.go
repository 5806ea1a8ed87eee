package topicconfig

import (
	"cmp"
	"strings"

	"github.com/oncelog/oncelog/batch"
)

// Compression is how a broker stores the batches of its clients in a topic.
type Compression struct {
	RecordMax int // the size of a record in a compressed batch; 0: it is not set

	Fixed   bool // otherwise a batch stays as its producer made it, and the fields below are zero
	Codec   batch.Codec
	Level   int
	SizeMax int // of a batch, as it arrives and as it is stored
}

// codecs has the values of compression.type besides producer, with the keys of their levels.
var codecs = map[string]struct {
	codec batch.Codec
	level string
}{
	"uncompressed": {batch.CodecNone, ""}, "snappy": {batch.CodecSnappy, ""}, "gzip": {batch.CodecGzip, "compression.gzip.level"},
	"lz4": {batch.CodecLZ4, "compression.lz4.level"}, "zstd": {batch.CodecZstd, "compression.zstd.level"},
}

// CompressionOf returns the compression of a topic. It runs for each request of a producer, so it
// allocates nothing, unless an earlier release has stored a compression.
func CompressionOf(c *Config, d *Defaults) Compression {
	const typeKey = "compression.type"
	text := c.Settings
	if text == "" && strings.Contains(c.Extra, `"compression.`) {
		if _, old := readOld(c); old {
			text = c.Extra
		}
	}
	value := func(name string) string {
		return cmp.Or(setIn(text, name), d.Node[name], d.Cluster[name], d.Static[name])
	}
	var to Compression
	if limit := value(RecordMaxKey); limit != "" {
		to.RecordMax = int(number(limit))
	}
	found, fixed := codecs[value(typeKey)]
	if !fixed {
		return to
	}
	to.Fixed, to.Codec, to.SizeMax = true, found.codec, c.BatchBytesMax
	if level := value(found.level); level != "" {
		to.Level = int(number(level))
	}
	if to.SizeMax == 0 {
		to.SizeMax = int(number(cmp.Or(value("max.message.bytes"), Find("max.message.bytes").Standard)))
	}
	return to
}

// setIn returns the value of a configuration in the JSON of a record without decoding it, or "". The
// value must need no escapes. Within another value the quotes around the name would have them.
func setIn(record, name string) string {
	for rest := record; name != ""; {
		i := strings.Index(rest, name)
		if i < 0 {
			break
		}
		before, after := rest[:i], rest[i+len(name):]
		if value, found := strings.CutPrefix(after, `":"`); found && (strings.HasSuffix(before, `{"`) || strings.HasSuffix(before, `,"`)) {
			value, _, _ = strings.Cut(value, `"`)
			return value
		}
		rest = after
	}
	return ""
}
