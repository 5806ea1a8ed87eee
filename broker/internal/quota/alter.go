package quota

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Outcome is what a request has done with one entity.
type Outcome struct {
	Entity  Names
	Changes []string // such as "set producer_byte_rate=1024" and "delete request_percentage"
	Err     error
}

// Alter returns the table after the entries of AlterClientQuotas, and one outcome for each distinct entity. An
// entry applies as a whole or not at all. As in Kafka, only the first entry for an entity applies, and the entity
// gets an error for the others.
func (t *Table) Alter(entries []kmsg.AlterClientQuotasRequestEntry) (next *Table, outcomes []Outcome) {
	all, seen := map[entity]limits{}, map[string]int{}
	maps.Copy(all, t.all())
	for _, entry := range entries {
		o := Outcome{Entity: Names{}}
		for _, p := range entry.Entity { // of a type that is repeated, the last name applies
			o.Entity[p.Type] = p.Name
		}
		id := o.Entity.identity()
		if first, repeated := seen[id]; repeated {
			outcomes[first].Err = invalid("the request has the entity twice, and its later entries were ignored")
			continue
		}
		o.Changes, o.Err = alter(all, o.Entity, entry.Ops)
		seen[id], outcomes = len(outcomes), append(outcomes, o)
	}
	return newTable(all), outcomes
}

// alter applies all operations on an entity, or none.
func alter(all map[entity]limits, names Names, ops []kmsg.AlterClientQuotasRequestEntryOp) ([]string, error) {
	e, err := names.parse()
	if err != nil {
		return nil, err
	}
	before, after, seen := all[e], all[e], map[string]bool{}
	for _, op := range ops {
		if seen[op.Key] {
			return nil, invalid("the entry has the quota %.100q twice", op.Key)
		}
		seen[op.Key] = true
		if op.Remove {
			if kind, known := kindOf(op.Key); known { // Kafka accepts any name here
				after[kind] = 0
			}
			continue
		}
		kind, err := e.check(op.Key, op.Value)
		if err != nil {
			return nil, err
		}
		after[kind] = op.Value
	}
	if all[e] = after; after == (limits{}) {
		delete(all, e)
	}
	return changesBetween(before, after), nil
}

func changesBetween(before, after limits) (changes []string) {
	for kind, limit := range after {
		switch {
		case limit == before[kind]:
		case limit == 0:
			changes = append(changes, "delete "+kindNames[kind])
		default:
			changes = append(changes, "set "+kindNames[kind]+"="+strconv.FormatFloat(limit, 'f', -1, 64))
		}
	}
	return changes
}

// Add returns the table with the quotas of a list that it does not have yet. It leaves out those that are not
// valid, and returns an error for each.
func (t *Table) Add(list []Setting) (next *Table, refused []error) {
	all := map[entity]limits{}
	maps.Copy(all, t.all())
	for _, s := range list {
		for _, name := range slices.Sorted(maps.Keys(s.Values)) {
			var kind Kind
			e, err := s.Entity.parse()
			if err == nil {
				kind, err = e.check(name, s.Values[name])
			}
			if err != nil {
				refused = append(refused, fmt.Errorf("%s of %s: %w", name, s.Entity, err))
			} else if values := all[e]; values[kind] == 0 {
				values[kind] = s.Values[name]
				all[e] = values
			}
		}
	}
	return newTable(all), refused
}
