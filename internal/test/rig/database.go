package rig

import (
	"slices"

	"github.com/oncelog/oncelog"
)

// Database models the SQL database of a service that uses two-phase commit. A copy of the value is a
// backup. The zero value is empty.
type Database struct {
	owner     int                  // only the instance with this number can commit
	committed []oncelog.PreparedID // of the SQL transactions, in their order
}

// Fence makes the commits of all earlier instances fail. It returns the number of the caller, and the id
// that the last commit stored.
func (d *Database) Fence() (owner int, stored oncelog.PreparedID) {
	d.owner++
	return d.owner, d.Stored()
}

// Owns reports whether an instance is not fenced.
func (d *Database) Owns(owner int) bool { return owner == d.owner }

// Commit commits a SQL transaction that stores an id. It returns false if the instance is fenced.
func (d *Database) Commit(owner int, id oncelog.PreparedID) bool {
	if d.Owns(owner) {
		d.committed = append(slices.Clip(d.committed), id)
	}
	return d.Owns(owner)
}

// Stored returns the id that the last commit stored, or "".
func (d *Database) Stored() oncelog.PreparedID {
	if len(d.committed) == 0 {
		return ""
	}
	return d.committed[len(d.committed)-1]
}

// Has reports whether the SQL transaction with an id is committed.
func (d *Database) Has(id oncelog.PreparedID) bool { return slices.Contains(d.committed, id) }
