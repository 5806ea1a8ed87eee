package client

import (
	"context"

	"github.com/twmb/franz-go/pkg/kadm"
)

// ListGroups returns the groups of all brokers. Commands call it instead of the client library's method; see askTwice.
func ListGroups(ctx context.Context, admin *kadm.Client) (kadm.ListedGroups, error) {
	return askTwice(func() (kadm.ListedGroups, error) { return admin.ListGroups(ctx) })
}

// ListTransactions is ListGroups for transactional ids. An empty filter selects all.
func ListTransactions(ctx context.Context, admin *kadm.Client, producers []int64, states []string) (kadm.ListedTransactions, error) {
	return askTwice(func() (kadm.ListedTransactions, error) { return admin.ListTransactions(ctx, producers, states) })
}

// askTwice asks for a list again if it is empty.
//
// The client library collects a list from all nodes. The leader has every entry, and a follower answers with none. If the
// next leader answers before a change of leader and the last one after it, the list is empty without an error. That change
// is over when the last answer arrives, so the second request reaches the new leader.
func askTwice[List ~map[string]Entry, Entry any](ask func() (List, error)) (List, error) {
	list, err := ask()
	if err != nil || len(list) > 0 {
		return list, err
	}
	return ask()
}
