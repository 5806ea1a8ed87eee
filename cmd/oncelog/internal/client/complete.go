package client

import (
	"context"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/profile"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
)

// Names returns the names of one kind that a broker has.
type Names func(ctx context.Context, admin *kadm.Client) ([]string, error)

// Topics is the Names of topics.
func Topics(ctx context.Context, admin *kadm.Client) ([]string, error) {
	all, err := admin.ListTopics(ctx)
	return all.Names(), err
}

// Groups is the Names of consumer groups.
func Groups(ctx context.Context, admin *kadm.Client) ([]string, error) {
	all, err := ListGroups(ctx, admin)
	return all.Groups(), err
}

// TransactionalIDs is the Names of transactional ids.
func TransactionalIDs(ctx context.Context, admin *kadm.Client) ([]string, error) {
	all, err := ListTransactions(ctx, admin, nil, nil)
	return all.TransactionalIDs(), err
}

// Users is the Names of the users whose passwords are stored.
func Users(ctx context.Context, admin *kadm.Client) (names []string, err error) {
	all, err := admin.DescribeUserSCRAMs(ctx)
	for name := range all {
		names = append(names, name)
	}
	return names, err
}

// completionMax is how long a shell waits for each answer of the broker.
const completionMax = 2 * time.Second

// Complete returns the shell completion of an argument: names from the broker. The shell offers
// files if there is no broker, or if the command line is about a directory.
func (f *Flags) Complete(of Names) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, typed string) (names []cobra.Completion, _ cobra.ShellCompDirective) {
		if !f.Given() && (!f.Available() || namesDirectory(args, typed)) {
			return nil, cobra.ShellCompDirectiveDefault
		}
		f.Timeout = min(f.Timeout, completionMax)
		c, err := f.Connect(cmd.Context())
		if err == nil {
			defer c.Close()
			err = f.Within(cmd.Context(), func(ctx context.Context) (err error) {
				names, err = of(ctx, kadm.NewClient(c))
				return err
			})
		}
		if err != nil {
			cobra.CompErrorln(err.Error())
			return nil, cobra.ShellCompDirectiveError
		}
		// Clients choose these names, and the scripts of the shells split and expand what they get.
		names = slices.DeleteFunc(names, func(name string) bool {
			return !strings.HasPrefix(name, typed) || strings.ContainsFunc(name, needsQuotes)
		})
		slices.Sort(names)
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}

// namesDirectory reports whether the first argument is a directory, or a path is being typed.
func namesDirectory(args []string, typed string) bool {
	if len(args) == 0 {
		return strings.HasPrefix(typed, ".") || strings.ContainsAny(typed, `/\~`)
	}
	info, err := os.Stat(args[0])
	return err == nil && info.IsDir()
}

// CompleteProfiles is the shell completion of the name of a profile.
func CompleteProfiles(*cobra.Command, []string, string) (names []cobra.Completion, _ cobra.ShellCompDirective) {
	store, err := profile.Locate()
	if err == nil {
		names, err = store.Names()
	}
	if err != nil {
		cobra.CompErrorln(err.Error())
		return nil, cobra.ShellCompDirectiveError
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}

func needsQuotes(r rune) bool {
	return !('a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || strings.ContainsRune("._-/@+", r))
}

// CompleteFlag is Complete for the value of a flag.
func (f *Flags) CompleteFlag(cmd *cobra.Command, flag string, of Names) {
	ui.CompleteFlag(cmd, flag, f.Complete(of))
}
