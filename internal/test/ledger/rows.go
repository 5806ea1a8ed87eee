package ledger

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
)

const (
	eventsTopic = "events"
	jobsTopic   = "jobs"  // the input of the tellers
	tasksTopic  = "tasks" // the input of the pool

	accountsTable = "accounts"
	namesTable    = "names"
	// walletsTable gets no more partitions, because a producer would then give a key values in two of them.
	walletsTable = "wallets"

	poolGroup = "clerks"

	partitionsMax = 7
)

// Tables has the names of the tables.
var Tables = []string{accountsTable, namesTable, walletsTable}

// Create creates the topics unless they exist. The seed chooses the numbers of their partitions.
func Create(ctx context.Context, s *oncelog.Store, seed uint64) error {
	configs := map[string]oncelog.TopicConfig{eventsTopic: {}, jobsTopic: {Partitions: 5}, tasksTopic: {Partitions: 2}}
	for _, d := range desks[1:] {
		configs[d.topic] = oncelog.TopicConfig{Partitions: 2}
	}
	for i, name := range Tables {
		partitions := 1 + int((seed+uint64(i))%3)
		configs[name] = oncelog.TopicConfig{Partitions: partitions, Cleanup: oncelog.CleanupCompact, TombstoneAge: time.Millisecond}
	}
	for name, c := range configs {
		if err := s.CreateTopic(ctx, name, c); err != nil && !errors.Is(err, oncelog.ErrTopicExists) {
			return err
		}
	}
	return nil
}

// row is a key of a table. The money is in the accounts, which always exist, and in the wallets, which come and go.
type row int

const (
	accounts = 16
	wallets  = 4
	names    = 4
	shifts   = 2

	firstAccount row = 0
	firstWallet      = firstAccount + accounts
	firstName        = firstWallet + wallets
	// A shift has two rows in different tables. A row exists while its side is off duty.
	firstDuty = firstName + names
	// The two twins are in different tables, and always equal.
	firstTwin = firstDuty + 2*shifts
	rows      = firstTwin + 2
)

const accountPrefix = "account/"

func (r row) table() string {
	switch {
	case r < firstWallet:
		return accountsTable
	case r < firstName:
		return walletsTable
	case r < firstDuty || (r-firstDuty)%2 == 0:
		return namesTable
	}
	return accountsTable
}

func (r row) String() string {
	prefix := "twin/"
	switch {
	case r < firstWallet:
		prefix = accountPrefix
	case r < firstName:
		prefix = "wallet/"
	case r < firstDuty:
		prefix = "name/"
	case r < firstTwin:
		prefix = "off/"
	}
	return prefix + strconv.Itoa(int(r))
}

func (r row) key() []byte { return []byte(r.String()) }

// collect calls Table.Each or Output.Each, and returns a step for each row of the table that has the prefix.
func collect(table, prefix string, each func(prefix []byte, f func(key, value []byte) error) error) ([]step, error) {
	given := map[string]string{}
	err := each([]byte(prefix), func(key, value []byte) error {
		if _, isRepeated := given[string(key)]; isRepeated || value == nil {
			return brokenf("Each gives %q of the table %s twice, or without a value", key, table)
		}
		given[string(key)] = string(value)
		dawdle()
		return nil
	})
	if err != nil {
		return nil, err
	}
	var steps []step
	for r := range rows {
		if key := r.String(); r.table() == table && strings.HasPrefix(key, prefix) {
			steps = append(steps, step{Row: r, Value: given[key]})
			delete(given, key)
		}
	}
	if len(given) > 0 {
		return nil, brokenf("Each gives rows that were never committed with the prefix %q in the table %s: %q", prefix, table, given)
	}
	return steps, nil
}

// ErrBroken marks a violation of a guarantee, which no accident explains.
var ErrBroken = errors.New("a guarantee is broken")

func brokenf(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrBroken, fmt.Sprintf(format, args...))
}
