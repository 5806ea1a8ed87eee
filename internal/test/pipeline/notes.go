package pipeline

import (
	"bytes"
	"errors"
	"fmt"
	"os"
)

// NoteKind is the event that a note records.
type NoteKind byte

// The events. Begins, Covers, Commits and GivesUp are written before the action.
const (
	Fed       NoteKind = 'F' // the input records below Next are acknowledged
	Begins    NoteKind = 'b' // the attempt starts to send records
	Covers    NoteKind = 'o' // the attempt processes the input records [From, Next)
	Commits   NoteKind = 'c' // the worker commits the attempt
	GivesUp   NoteKind = 'a' // the attempt is aborted, or fenced before its commit: its records must never become visible
	Committed NoteKind = 'C' // the commit was acknowledged
	Refused   NoteKind = 'f' // the commit was refused because of a newer producer; has the same effect as GivesUp
	Seen      NoteKind = 'S' // a reader at ReadCommitted saw a record of the attempt at offset From of State.Outputs[Partition]
)

// Note records one action of a run, or an answer of the store.
type Note struct {
	Kind       NoteKind
	Attempt    Attempt
	Partition  int // of the input, with Fed and Covers
	From, Next int64
}

// noteBytes is the size of a note in a file. It divides the page size, so that a killed
// process cannot leave a torn note.
const noteBytes = 64

const noteFormat = "%c %6d %3d %9d %4d %15d %19d\n"

// Notes is a file of notes. Each note is one write to the page cache, which outlives the
// process. Notes is safe for concurrent use.
type Notes struct{ file *os.File }

// OpenNotes opens a file of notes for appending.
func OpenNotes(name string) (*Notes, error) {
	f, err := os.OpenFile(name, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	return &Notes{f}, err
}

// Close closes the file.
func (n *Notes) Close() error { return n.file.Close() }

func (n *Notes) add(kind NoteKind, a Attempt, more Note) error {
	line := fmt.Appendf(nil, noteFormat, kind, a.Round, a.Worker, a.Serial, more.Partition, more.From, more.Next)
	if len(line) != noteBytes {
		return fmt.Errorf("note %q has %d bytes, want %d", line, len(line), noteBytes)
	}
	_, err := n.file.Write(line)
	return err
}

// ReadNotes reads a file of notes. A missing file has none.
func ReadNotes(name string) (all []Note, err error) {
	b, err := os.ReadFile(name)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	for line := range bytes.Lines(b) {
		var n Note
		var kind rune
		if _, err := fmt.Sscanf(string(line), noteFormat, &kind, &n.Attempt.Round, &n.Attempt.Worker, &n.Attempt.Serial, &n.Partition, &n.From, &n.Next); err != nil {
			return nil, fmt.Errorf("%s: note %q: %w", name, line, err)
		}
		n.Kind = NoteKind(kind)
		all = append(all, n)
	}
	return all, nil
}
