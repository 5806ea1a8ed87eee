package main

import (
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/topic"
)

// recordPrinter prints the records that consume delivers.
type recordPrinter struct {
	out    *output
	text   bool // add keys and values as text to JSON
	format recordFormat
	line   []byte // buffer for a record in this format
	placed bool   // the table has a column for the partition
}

// choose sets the format if one is given, and refuses options that exclude each other.
func (p *recordPrinter) choose(given bool, format string) (err error) {
	switch {
	case given && p.out.json:
		return errors.New("--format and -o json exclude each other")
	case p.text && !p.out.json:
		return errors.New("--text belongs to -o json; tables and --format show text anyway")
	case given:
		p.format, err = parseFormat(format)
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
		w.write(p.line)
		return
	}
	if p.placed && !w.json {
		w.begin("placed record") // a new heading, if --follow finds a second partition
	} else {
		w.begin("record")
	}
	if !w.json {
		if p.placed {
			w.int("partition", int64(from.Index))
		}
		w.int("offset", r.Offset)
		w.string("time", timeText(r.Timestamp))
		w.bytes("key", r.Key)
		w.bytes("value", r.Value)
		w.string("headers", headersText(r))
		w.end()
		return
	}
	w.int("offset", r.Offset)
	w.int("ts", r.Timestamp)
	w.string("ts_type", timestamps.String())
	w.int("leader_epoch", int64(leaderEpoch))
	w.bytes("key", r.Key)
	w.bytes("value", r.Value)
	w.object("headers", headersOf(r))
	w.int("partition", int64(from.Index))
	if p.text {
		w.text("key_text", r.Key)
		w.text("value_text", r.Value)
	}
	w.end()
}

// text adds bytes as a JSON string, or null if they are not UTF-8.
func (o *output) text(name string, v []byte) {
	if v == nil || !utf8.Valid(v) {
		o.name(name)
		o.line = append(o.line, "null"...)
		return
	}
	o.string(name, string(v))
}

// timeText returns a timestamp in ms as text that --from accepts.
func timeText(ms int64) string {
	if ms < 0 {
		return "-"
	}
	t := time.UnixMilli(ms).UTC()
	if t.Year() > 9999 {
		return fmt.Sprintf("@%d", ms)
	}
	return t.Format("2006-01-02T15:04:05.000Z")
}

func headersText(r *batch.Record) string {
	if r.Headers.Len() == 0 {
		return "-"
	}
	var all []string
	for key, value := range r.Headers.All() {
		all = append(all, printable(string(key))+"="+bytesText(value))
	}
	return strings.Join(all, " ")
}
