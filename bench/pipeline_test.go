package bench

import (
	"bytes"
	"context"
	"errors"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
)

// pipelineConfig has an input of two batches with ten records each.
func pipelineConfig(t *testing.T) *Config {
	c, err := Config{Workload: Pipeline, RecordsPerBatch: 10, Bytes: 2500}.Normalize()
	if err != nil {
		t.Fatal(err)
	}
	return &c
}

func TestPipeline_CommitsWhatItCounts(t *testing.T) {
	p := &pipeline{engine: newEngine(pipelineConfig(t), t.TempDir())}
	if err := p.open(t.Context()); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := p.close(); err != nil {
			t.Error(err)
		}
	}()
	for n := range int64(5) {
		if size, err := p.once(t.Context(), 0, n); err != nil || size != 1000 {
			t.Fatalf("%d bytes, %v", size, err)
		}
	}
	output, err := p.engine.store.NewReader(oncelog.ReaderOptions{Topic: topicName, Isolation: oncelog.ReadCommitted})
	if err != nil {
		t.Fatal(err)
	}
	defer output.Close()
	copies := 0
	err = output.Scan(t.Context(), func(r *oncelog.Record) error {
		if bytes.Equal(r.Value, valueOf(100)) {
			copies++
		}
		return nil
	})
	g, described := p.engine.store.Groups().Describe(t.Context(), groupName(0))
	if err := errors.Join(err, described); err != nil || copies != 50 || len(g.Committed) != 1 || g.Committed[0].Offset != 10 {
		t.Errorf("%d records and the offsets %+v, %v; want 50, and offset 10 in the third pass", copies, g.Committed, err)
	}
}

// lastBatch is a sink that keeps what it has got last.
type lastBatch struct {
	rawWrite
	batch batch.Batch
}

func (*lastBatch) open(context.Context) error  { return nil }
func (*lastBatch) drain(context.Context) error { return nil }

func (l *lastBatch) append(_ context.Context, _ writer, b batch.Batch) error {
	l.batch = bytes.Clone(b)
	return nil
}

func TestRawPipeline_WritesTheRecordsThatItHasChecked(t *testing.T) {
	file := &lastBatch{}
	r := &rawPipeline{rawJob: rawJob{sink: file}, config: pipelineConfig(t)}
	if err := r.open(t.Context()); err != nil {
		t.Fatal(err)
	}
	if size, err := r.once(t.Context(), 0, 0); err != nil || size != 1000 || !bytes.Equal(file.batch, r.input[0]) {
		t.Errorf("%d bytes, %v", size, err)
	}
	r.input[1][batch.HeaderSize+20]++
	if _, err := r.once(t.Context(), 0, 1); err == nil {
		t.Error("it overlooks a changed byte")
	}
}
