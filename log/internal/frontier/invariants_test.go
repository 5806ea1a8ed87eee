//go:build invariants

package frontier

import (
	"fmt"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/internal/basics/invariant"
)

func TestInvariants_WrongCalls(t *testing.T) {
	for want, call := range map[string]func(*Frontiers){
		"moves the log end from 20 to 20": func(f *Frontiers) { f.Publish(20, 8, nil) },
		"begins a transaction at 7":       func(f *Frontiers) { f.Publish(21, 7, nil) },
		"at 8 has ended without a marker": func(f *Frontiers) { f.Publish(21, NoneUndecided, nil) },
		"the log start moves to 4":        func(f *Frontiers) { f.SetStart(4) },
		"the log start moves to 11":       func(f *Frontiers) { f.SetStart(11) },
		"out of order":                    func(f *Frontiers) { f.Truncate(4) },
	} {
		t.Run(want, func(t *testing.T) {
			var f Frontiers
			f.SetStart(5)
			f.Init(FollowsCaller, 10, 20, 8)
			defer invariant.AllowRecover()()
			defer func() {
				if got := fmt.Sprint(recover()); !strings.Contains(got, want) {
					t.Errorf("got the panic %s, want %q", got, want)
				}
			}()
			call(&f)
		})
	}
}
