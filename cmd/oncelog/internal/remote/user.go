package remote

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/client"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/basics/textfile"
)

// mechanisms are those for which a broker stores passwords.
var mechanisms = []kadm.ScramMechanism{kadm.ScramSha256, kadm.ScramSha512}

// users is one run of a subcommand of user.
type users struct {
	Session
	mechanism  string
	file       string
	generate   bool
	iterations int32

	chosen   []kadm.ScramMechanism
	password string
}

// NewUserCommand returns the command user.
func NewUserCommand() *cobra.Command {
	u := &users{}
	list := u.Command(&cobra.Command{Use: "list", Short: "List the users", Long: userListHelp, Example: userListExamples, Args: cobra.NoArgs}, nil, u.list)
	set := &cobra.Command{Use: "set USER", Short: "Create a user, or change its password", Long: userSetHelp, Example: userSetExamples,
		Args: cobra.ExactArgs(1), ValidArgsFunction: u.Broker.Complete(client.Users)}
	u.Command(set, func(args []string) error { return cmp.Or(u.choose(args), u.readPassword(set.InOrStdin())) }, u.set)
	set.Flags().StringVar(&u.file, "password-file", "", "read the password from this `file`; - is standard input")
	set.Flags().BoolVar(&u.generate, "generate", false, "generate a random password, and print it")
	set.Flags().Int32Var(&u.iterations, "iterations", 4096, "rounds of hashing, 4096 to 16384")
	remove := u.Command(&cobra.Command{Use: "delete USER", Short: "Delete a user", Long: userDeleteHelp, Example: userDeleteExamples,
		Args: cobra.ExactArgs(1), ValidArgsFunction: u.Broker.Complete(client.Users)}, u.choose, u.delete)
	for _, c := range []*cobra.Command{set, remove} {
		c.Flags().StringVar(&u.mechanism, "mechanism", "", "only for SCRAM-SHA-256 or SCRAM-SHA-512 (default both)")
		ui.CompleteChoices(c, "mechanism", mechanisms[0].String(), mechanisms[1].String())
	}
	return parent("user", "List, create and delete the users of a broker", userHelp, list, set, remove)
}

func (u *users) choose(args []string) error {
	u.chosen = slices.DeleteFunc(slices.Clone(mechanisms), func(m kadm.ScramMechanism) bool {
		return u.mechanism != "" && !strings.EqualFold(u.mechanism, m.String())
	})
	switch {
	case args[0] == "":
		return errors.New("the name of the user is empty")
	case len(u.chosen) == 0:
		return fmt.Errorf("--mechanism %q: want SCRAM-SHA-256 or SCRAM-SHA-512", u.mechanism)
	}
	return nil
}

// passwordMax limits the bytes of a password file.
const passwordMax = 4 << 10

func (u *users) readPassword(in io.Reader) (err error) {
	switch {
	case u.generate == (u.file != ""):
		return errors.New("give either --password-file or --generate; a password on the command line would be visible to others")
	case u.generate:
		u.password = rand.Text()
		return nil
	}
	u.password, err = ReadSecret("--password-file", u.file, in)
	return err
}

// ReadSecret returns the line in the file of a flag such as --password-file. It reads in for the file "-".
func ReadSecret(flag, file string, in io.Reader) (string, error) {
	if file != "-" {
		f, err := os.Open(file)
		if err != nil {
			return "", ui.Unreadable(file, err)
		}
		defer f.Close()
		in = f
	}
	saved, err := io.ReadAll(io.LimitReader(in, passwordMax+1))
	if err != nil {
		return "", fmt.Errorf("%s: %w", flag, err)
	}
	line := bytes.TrimRight(textfile.Decode(saved), "\r\n")
	if len(line) == 0 || len(saved) > passwordMax || bytes.ContainsAny(line, "\r\n") {
		return "", fmt.Errorf("%s %s: want one line with the password", flag, file)
	}
	return string(line), nil
}

func (u *users) list(ctx context.Context, _ []string) error {
	all, err := u.Admin.DescribeUserSCRAMs(ctx)
	if err == nil && len(all) == 0 {
		u.Note("the broker has stored no users")
	}
	for _, user := range all.Sorted() {
		if user.Err != nil {
			err = ui.AddError(err, fmt.Errorf("user %q: %w", user.User, Explained(user.Err, user.ErrMessage)))
		}
		slices.SortFunc(user.CredInfos, func(a, b kadm.CredInfo) int { return cmp.Compare(a.Mechanism, b.Mechanism) })
		for _, c := range user.CredInfos {
			u.Out.Begin("user")
			u.Out.String("user", user.User)
			u.Out.String("mechanism", c.Mechanism.String())
			u.Out.Int("iterations", int64(c.Iterations))
			u.Out.End()
		}
	}
	return err
}

// set sends a request for each mechanism, since Kafka refuses two changes of a user in one.
func (u *users) set(ctx context.Context, args []string) error {
	u.Broker.Announce()
	for _, m := range u.chosen {
		answers, err := u.Admin.AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{{User: args[0], Mechanism: m, Iterations: u.iterations, Password: u.password}})
		if err := u.changed(args[0], m, "password set", answers, err); err != nil {
			return err
		}
	}
	return nil
}

func (u *users) delete(ctx context.Context, args []string) error {
	u.Broker.Announce()
	found := false
	for _, m := range u.chosen {
		answers, err := u.Admin.AlterUserSCRAMs(ctx, []kadm.DeleteSCRAM{{User: args[0], Mechanism: m}}, nil)
		if errors.Is(answers[args[0]].Err, kerr.ResourceNotFound) {
			continue
		}
		if err := u.changed(args[0], m, "deleted", answers, err); err != nil {
			return err
		}
		found = true
	}
	if !found {
		return fmt.Errorf("the broker has stored no such password of user %q: see 'oncelog user list'", args[0])
	}
	return nil
}

// changed prints a change, or returns the error with which the broker refused it.
func (u *users) changed(name string, m kadm.ScramMechanism, change string, answers kadm.AlteredUserSCRAMs, err error) error {
	answer, answered := answers[name]
	if err = cmp.Or(err, Explained(answer.Err, answer.ErrMessage)); err == nil && !answered {
		err = errors.New("the broker did not answer for it")
	}
	if err != nil {
		return fmt.Errorf("user %q, %v: %w", name, m, err)
	}
	u.Out.Begin("change")
	u.Out.String("user", name)
	u.Out.String("mechanism", m.String())
	u.Out.String("change", change)
	if u.generate {
		u.Out.String("password", u.password)
	}
	u.Out.End()
	return nil
}
