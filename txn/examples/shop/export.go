package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"time"

	"github.com/oncelog/oncelog"
)

// row is a receipt for the warehouse. A crash can repeat a delivery, so the warehouse keeps one row for each id.
type row struct {
	ID      string `json:"id"`
	Receipt string `json:"receipt"`
}

// export delivers the receipts until ctx ends. While the warehouse is down, they wait in their topic.
func export(ctx context.Context, store *oncelog.Store, url string) error {
	if url == "" {
		return nil
	}
	for {
		if err := exportUntilError(ctx, store, url); err != nil {
			slog.Warn("the export has failed, and will start again", "error", err)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(time.Second):
		}
	}
}

// exportUntilError collects rows in the handler, and posts them in Flush, before their offsets are committed.
func exportUntilError(ctx context.Context, store *oncelog.Store, url string) error {
	var rows []row
	o := oncelog.PipelineOptions{Group: "export", Topic: "receipts"}
	o.Flush = func(ctx context.Context, _ int, _ *oncelog.Output) error {
		if len(rows) == 0 {
			return nil
		}
		err := deliver(ctx, url, rows)
		rows = nil
		return err
	}
	return store.RunPipeline(ctx, o, func(_ context.Context, r *oncelog.Record, _ *oncelog.Output) error {
		id := fmt.Sprintf("%d-%d", r.Index, r.Offset)
		rows = append(rows, row{ID: id, Receipt: string(r.Value)})
		return nil
	})
}

func deliver(ctx context.Context, url string, rows []row) error {
	body, err := json.Marshal(rows)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode/100 != 2 {
		return fmt.Errorf("the warehouse has answered %s", response.Status)
	}
	return nil
}
