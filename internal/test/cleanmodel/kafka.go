package cleanmodel

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
)

// Recorded is a log after a pass of Kafka's cleaner.
type Recorded struct {
	History          // up to that pass, which came to the end of the log
	Found   []*Batch // what it left
	Dir     string   // of the partition
}

// ReadRecorded returns the passes in a directory of testdata/kafka-4.1.2-cleaned, in order.
func ReadRecorded(dir string) (all []Recorded, err error) {
	input, err := os.ReadFile(filepath.Join(dir, "..", "input.log"))
	if err != nil {
		return nil, err
	}
	written, err := DecodeAll(input)
	if err != nil {
		return nil, err
	}
	text, err := os.ReadFile(filepath.Join(dir, "passes.json"))
	if err != nil {
		return nil, err
	}
	var passes []Pass
	if err := json.Unmarshal(text, &passes); err != nil {
		return nil, err
	}
	for i := range passes {
		r := Recorded{Dir: filepath.Join(dir, fmt.Sprint("pass-", i+1)),
			Written: slices.DeleteFunc(slices.Clone(written), func(b *Batch) bool { return b.BaseOffset >= passes[i].Below })}
		passes[i].Last = LastBatches(r.Written)
		r.Passes = slices.Clone(passes[:i+1])
		if r.Found, err = ReadDir(r.Dir); err != nil {
			return nil, err
		}
		all = append(all, r)
	}
	return all, nil
}
