package main

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// batchNames maps Kafka's names of the header fields of a batch to ours.
var batchNames = map[string]string{
	"baseOffset": "base_offset", "lastOffset": "last_offset", "count": "records", "baseSequence": "base_sequence",
	"lastSequence": "last_sequence", "producerId": "producer_id", "producerEpoch": "epoch",
	"partitionLeaderEpoch": "leader_epoch", "isTransactional": "transactional", "isControl": "control",
	"deleteHorizonMs": "delete_horizon_ms", "position": "pos", "CreateTime": "max_ts", "LogAppendTime": "max_ts",
	"size": "bytes", "magic": "magic", "compresscodec": "codec", "crc": "crc", "isvalid": "crc_ok",
}

// recordNames does the same for a record, up to its key.
var recordNames = map[string]string{
	"offset": "offset", "CreateTime": "ts", "LogAppendTime": "ts", "sequence": "sequence", "keySize": "", "valueSize": "",
}

// dumpedRecord matches Kafka's line about a record: fields, header names, rest.
var dumpedRecord = regexp.MustCompile(`(?s)^\| (offset: .*?) headerKeys: \[(.*?)\](.*)$`)

// dumpedLines splits Kafka's output about a segment into batches and records. Keys and values
// may contain line ends.
func dumpedLines(text string) (lines []string) {
	inside := false
	for _, line := range strings.SplitAfter(text, "\n") {
		switch {
		case strings.HasPrefix(line, "baseOffset: "), strings.HasPrefix(line, "| offset: "):
			lines = append(lines, line)
			inside = true
		case strings.HasPrefix(line, "Non-consecutive offsets in "):
			inside = false
		case inside:
			lines[len(lines)-1] += line
		}
	}
	for i := range lines {
		lines[i] = strings.TrimSuffix(lines[i], "\n")
	}
	return lines
}

// TestDump_LogsSameAsKafka compares every batch header and every record with what Kafka prints.
func TestDump_LogsSameAsKafka(t *testing.T) {
	sample.Slow(t)
	batches, records := 0, 0
	for _, file := range truthFiles(t, ".log") {
		ours := dumpJSON(t, "--records", file.data)
		var b, r int
		for _, line := range dumpedLines(file.text) {
			if strings.HasPrefix(line, "baseOffset") {
				if b >= len(ours["batch"]) {
					t.Errorf("%s: batch missing: %s", file.name, line)
					break
				}
				sameBatch(t, file, line, ours["batch"][b])
				b++
				continue
			}
			if r >= len(ours["record"]) {
				t.Errorf("%s: record missing: %.80s", file.name, line)
				break
			}
			sameRecord(t, file, line, ours["record"][r])
			r++
		}
		if b != len(ours["batch"]) || r != len(ours["record"]) {
			t.Errorf("%s: %d batches and %d records, want %d and %d", file.name, len(ours["batch"]), len(ours["record"]), b, r)
		}
		batches += b
		records += r
	}
	t.Logf("%d batches, %d records compared", batches, records)
	if batches == 0 || records == 0 {
		t.Error("nothing compared")
	}
}

func sameBatch(t *testing.T, file truthFile, line string, ours clitest.Object) {
	t.Helper()
	kafka := fields(line)
	kafka["deleteHorizonMs"] = optionalLong(kafka["deleteHorizonMs"], "null")
	where := file.name + " batch at " + kafka["position"]
	if len(kafka) != len(batchNames)-1 {
		t.Errorf("%s: %d facts, want %d", where, len(kafka), len(batchNames)-1)
	}
	if _, ok := kafka[ours.Text("ts_type")]; !ok {
		t.Errorf("%s: ts_type is %s", where, ours["ts_type"])
	}
	sameFields(t, where, kafka, ours, batchNames)
}

func sameRecord(t *testing.T, file truthFile, line string, ours clitest.Object) {
	t.Helper()
	parts := dumpedRecord.FindStringSubmatch(line)
	if parts == nil {
		t.Errorf("%s: cannot read %q", file.name, line)
		return
	}
	kafka := fields(parts[1])
	where := file.name + " offset " + kafka["offset"]
	if _, ok := kafka[ours.Text("ts_type")]; !ok {
		t.Errorf("%s: ts_type is %s", where, ours["ts_type"])
	}
	sameFields(t, where, kafka, ours, recordNames)
	var names []string
	headers, _ := ours["headers"].([]any)
	for _, h := range headers {
		names = append(names, h.([]any)[0].(string))
	}
	if got := strings.Join(names, ","); got != parts[2] {
		t.Errorf("%s: headers are %s, want %s", where, got, parts[2])
	}
	for name, size := range map[string]string{"key": kafka["keySize"], "value": kafka["valueSize"]} {
		got := "-1"
		if s, ok := ours[name].(string); ok {
			got = fmt.Sprint(len(s) / 2)
		}
		if got != size {
			t.Errorf("%s: %s has %s bytes, want %s", where, name, got, size)
		}
	}
	rest := strings.TrimPrefix(parts[3], " ")
	switch {
	case strings.HasPrefix(rest, "endTxnMarker: "):
		sameMarker(t, where, fields(rest), ours)
	case strings.HasPrefix(file.partition, "__"):
		sameMeaning(t, where, rest, ours)
	case strings.HasPrefix(file.partition, "plain-big") && rest == "":
		// The tool of Kafka ran without printing large ones.
	default:
		if want := printedByKafka(ours); readable(rest) != readable(want) {
			t.Errorf("%s: key and value are %q, want %q", where, want, rest)
		}
	}
}

func sameMarker(t *testing.T, where string, kafka map[string]string, ours clitest.Object) {
	t.Helper()
	control, _ := ours["control"].(map[string]any)
	if clitest.Object(control).Text("type") != kafka["endTxnMarker"] || clitest.Object(control).Text("coordinator_epoch") != kafka["coordinatorEpoch"] {
		t.Errorf("%s: control is %v, want %v", where, control, kafka)
	}
}

// printedByKafka returns key and value of a line of our output in Kafka's form.
func printedByKafka(ours clitest.Object) string {
	var parts []string
	if key, ok := ours["key"].(string); ok {
		parts = append(parts, "key: "+clitest.Unhex(key))
	}
	if value, ok := ours["value"].(string); ok {
		parts = append(parts, "payload: "+clitest.Unhex(value))
	}
	return strings.Join(parts, " ")
}

// readable replaces each sequence of bytes that are not UTF-8 by one mark, because Java and Go
// write different numbers of marks.
func readable(s string) string {
	s = strings.ToValidUTF8(s, string(utf8.RuneError))
	return regexp.MustCompile(string(utf8.RuneError)+"+").ReplaceAllString(s, string(utf8.RuneError))
}
