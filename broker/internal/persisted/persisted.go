// Package persisted keeps the broker's settings in properties of the store, as JSON.
package persisted

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"unicode/utf8"

	"github.com/oncelog/oncelog"
)

// Load decodes a property of the store, if there is one.
func Load(store *oncelog.Store, name string, into any) error {
	text, err := store.Property(name)
	if err != nil {
		return err
	}
	return Decode(name, text, into)
}

// Decode decodes the text of a property, unless it is empty.
func Decode(name, text string, into any) error {
	if text == "" {
		return nil
	}
	if err := json.Unmarshal([]byte(text), into); err != nil {
		return fmt.Errorf("read %s of the store: %w", name, err)
	}
	return nil
}

// Save stores a value as JSON.
func Save(ctx context.Context, store *oncelog.Store, name string, value any) error {
	text, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return store.SetProperty(ctx, name, string(text))
}

// ValidText reports whether a text stays the same in JSON, and fits into every version of a response.
func ValidText(text string) bool { return utf8.ValidString(text) && len(text) <= math.MaxInt16 }
