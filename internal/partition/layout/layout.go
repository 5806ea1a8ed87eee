// Package layout is the table of everything that a data directory can hold. Each row says who keeps an entry, what it
// holds, what a backup and a restore do with it, and what its loss means.
//
// Backups, restores, the conversions of a cluster node, verify and dump ask the table, and keep no lists of their own.
// The manual's listing is generated from it, and the simulators fail on a name that is in no row. To add a file, add
// its name and its row, and run "make docs". No column has a usable zero value, so a row cannot leave a question open.
//
// The package does no I/O, and knows no file's content. The tables never change, so they are safe for concurrent use.
package layout

import "strings"

// Entry is one row of a Table.
type Entry struct {
	// Name may have parts in angle brackets. It then stands for all names with the same beginning and end.
	Name    string
	Form    Form
	Keeper  Keeper
	Holds   Content
	Backup  Backup
	Restore Restore
	Damage  Damage
	Purpose string // a phrase for listings
	Loss    string // sentences that say what happens if the entry is missing or damaged
}

// Form is the type of an entry, and who may read a copy of it.
type Form uint8

// The forms.
const (
	File       Form = iota + 1
	SecretFile      // It may have hashes of passwords, so only the owner may read a copy.
	Directory
	SecretDirectory
)

// Keeper says which kind of directory keeps an entry up to date.
type Keeper uint8

// The keepers.
const (
	ByStores Keeper = iota + 1 // It stays when a plain store becomes a cluster node, and the other way round.
	ByPlain                    // It is removed when a plain store becomes a cluster node.
	ByNode                     // It is removed from the root when a cluster node becomes a plain store.
	ByLog                      // It belongs to a log that is used without a store.
	ByOthers                   // Kafka or the operator decides on it.
)

// Content says how much depends on an entry.
type Content uint8

// The kinds of content.
const (
	Records Content = iota + 1 // It may have the only copy of acknowledged records.
	State                      // It has facts that the records do not show.
	Derived                    // A store rebuilds it or does without it, and never needs space for it.
	Nothing                    // No store reads its content.
)

// Backup says how the backup of a store gets an entry.
type Backup uint8

// The ways into a backup.
const (
	Copied  Backup = iota + 1
	Written        // The backup of an open store writes its own, or needs none. That of a stopped node copies it.
	Omitted        // No backup has it.
)

// Restore says what a restore does if its target has an entry.
type Restore uint8

// The reactions of a restore.
const (
	Refuses Restore = iota + 1 // The target has records, or the identity of a node.
	Removes                    // A store leaves the entry even if it never had a topic.
	Leaves
)

// Damage says what follows from wrong bytes in an entry.
type Damage uint8

// The consequences of damage.
const (
	Unchecked Damage = iota + 1 // Verify has no check for the entry.
	Tolerated                   // Verify reports it, and the store opens.
	Fatal                       // Verify reports it, and the store or the partition needs a repair.
)

// Table has the entries of one kind of directory.
type Table []Entry

// IsDir reports whether the entry is a directory.
func (e Entry) IsDir() bool { return e.Form == Directory || e.Form == SecretDirectory }

// IsSecret reports whether only the owner may read a copy of the entry.
func (e Entry) IsSecret() bool { return e.Form == SecretFile || e.Form == SecretDirectory }

// IsPattern reports whether the entry stands for many names.
func (e Entry) IsPattern() bool { return strings.Contains(e.Name, "<") }

// PlainLoss returns Loss without its markup.
func (e Entry) PlainLoss() string { return strings.ReplaceAll(e.Loss, "`", "") }

func (e Entry) matches(name string) bool {
	if !e.IsPattern() {
		return name == e.Name
	}
	prefix, suffix := e.Name[:strings.Index(e.Name, "<")], e.Name[strings.LastIndex(e.Name, ">")+1:]
	return strings.HasPrefix(name, prefix) && strings.HasSuffix(name, suffix)
}

// Find returns the first entry that stands for a name. For an unknown name it returns the zero value, which has none
// of the values of any column.
func (t Table) Find(name string) Entry {
	for _, e := range t {
		if e.matches(name) {
			return e
		}
	}
	return Entry{}
}

// Has reports whether an entry has exactly this name.
func (t Table) Has(name string) bool {
	e := t.Find(name)
	return e.Form != 0 && !e.IsPattern()
}

// IsUnfinished reports whether a name is the temporary one of an entry for which Has is true.
func (t Table) IsUnfinished(name string) bool {
	name, isTemporary := strings.CutSuffix(name, TempSuffix)
	return isTemporary && t.Has(name)
}

// Names returns the names of the chosen entries in the order of the table. It leaves out patterns.
func (t Table) Names(chosen func(Entry) bool) (names []string) {
	for _, e := range t {
		if chosen(e) && !e.IsPattern() {
			names = append(names, e.Name)
		}
	}
	return names
}

// WriteAhead returns the names of the files at the root that have records which the segments may lack.
func WriteAhead() []string {
	return Root.Names(func(e Entry) bool { return e.Holds == Records && !e.IsDir() })
}
