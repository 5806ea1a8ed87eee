package consume

import (
	"errors"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/partition/topic"
)

// recordPrinter prints the records that consume delivers.
type recordPrinter struct {
	out    *ui.Output
	text   bool // add keys and values as text to JSON
	pretty bool // indent JSON values
	format recordFormat
	line   []byte // buffer for a record in this format
	placed bool   // the table has a column for the partition
	named  bool   // the table and JSON name the topic

	deliveries int32 // of the next record, in a share group; otherwise 0
}

// choose sets the format if one is given, and refuses options that exclude each other.
func (p *recordPrinter) choose(given bool, format string) (err error) {
	switch {
	case given && p.out.JSON:
		return errors.New("--format and -o json exclude each other")
	case p.text && !p.out.JSON:
		return errors.New("--text belongs to -o json; tables and --format show text anyway")
	case p.pretty && p.out.JSON:
		return errors.New("--pretty and -o json exclude each other: -o json prints one line for each record")
	case given:
		p.format, err = parseFormat(format, p.out.Terminal(), p.pretty)
	case p.pretty:
		p.format = prettyFormat(p.out.Terminal())
	}
	return err
}

// record prints a record. Timestamp type and leader epoch are those of its batch.
func (p *recordPrinter) record(from topic.Partition, r *batch.Record, timestamps batch.TimestampType, leaderEpoch int32) {
	w := p.out
	if p.format != nil {
		p.line = p.line[:0]
		for _, piece := range p.format {
			p.line = piece(p.line, from, r)
		}
		w.Write(p.line)
		return
	}
	if p.placed && !w.JSON {
		w.Begin("placed record") // a new heading, if --follow finds a second partition
	} else {
		w.Begin("record")
	}
	if !w.JSON {
		if p.named {
			w.String("topic", from.Topic)
		}
		if p.placed {
			w.Int("partition", int64(from.Index))
		}
		w.Int("offset", r.Offset)
		p.addDeliveries()
		w.String("time", ui.TimeText(r.Timestamp))
		w.Bytes("key", r.Key)
		w.Bytes("value", r.Value)
		w.String("headers", headersText(r))
		w.End()
		return
	}
	w.Int("offset", r.Offset)
	w.Int("ts", r.Timestamp)
	w.String("ts_type", timestamps.String())
	w.Int("leader_epoch", int64(leaderEpoch))
	w.Bytes("key", r.Key)
	w.Bytes("value", r.Value)
	w.Headers("headers", r)
	w.Int("partition", int64(from.Index))
	if p.named {
		w.String("topic", from.Topic)
	}
	p.addDeliveries()
	if p.text {
		w.Text("key_text", r.Key)
		w.Text("value_text", r.Value)
	}
	w.End()
}

func (p *recordPrinter) addDeliveries() {
	if p.deliveries > 0 {
		p.out.Int("delivery", int64(p.deliveries))
	}
}

func headersText(r *batch.Record) string {
	if r.Headers.Len() == 0 {
		return "-"
	}
	text := make([]byte, 0, 512)
	for key, value := range r.Headers.All() {
		text = append(text, ' ')
		text = append(text, ui.Printable(string(key))...)
		text = append(text, '=')
		text = ui.AppendBytesText(text, value)
	}
	return string(text[1:])
}
