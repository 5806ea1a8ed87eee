// Package profilecmd has the command profile, which manages the saved connections of package profile.
package profilecmd

import (
	"cmp"
	"context"
	"errors"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/client"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/profile"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
)

// NewCommand returns the command profile.
func NewCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "profile",
		Short:   "Save connections to brokers, and select the default one",
		Long:    profileHelp + helpEnd,
		Example: profileExamples,
		Args:    ui.UnknownCommand,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	r := &run{}
	cmd.AddCommand(newSaveCommand(r), newSelectCommand(r),
		r.command(&cobra.Command{Use: "list", Short: "List the profiles", Long: listHelp, Example: listExamples,
			Args: cobra.NoArgs}, r.list),
		r.command(&cobra.Command{Use: "show [NAME]", Short: "Show a profile without its secrets", Long: showHelp,
			Example: showExamples, Args: cobra.MaximumNArgs(1)}, r.show),
		r.command(&cobra.Command{Use: "delete NAME", Short: "Delete a profile", Long: deleteHelp,
			Example: deleteExamples, Args: cobra.ExactArgs(1)}, r.delete))
	return cmd
}

// run is one run of a subcommand.
type run struct {
	ui.Session
	store profile.Store
}

// command completes a subcommand.
func (r *run) command(cmd *cobra.Command, do func(args []string) error) *cobra.Command {
	cmd.Long += helpEnd
	cmd.Args, cmd.ValidArgsFunction = ui.Usage(cmd.Args), client.CompleteProfiles
	r.Bind(cmd, func(_ context.Context, args []string) (err error) {
		if r.store, err = profile.Locate(); err != nil {
			return err
		}
		return errors.Join(do(args), r.Out.Flush())
	})
	return cmd
}

func newSelectCommand(r *run) *cobra.Command {
	cmd := &cobra.Command{Use: "select {NAME | --none}", Short: "Make a profile the default", Long: selectHelp,
		Example: selectExamples, Args: cobra.MaximumNArgs(1)}
	cmd.SuggestFor = []string{"use"}
	none := cmd.Flags().Bool("none", false, "select no profile")
	return r.command(cmd, func(args []string) error {
		switch {
		case *none == (len(args) == 1):
			return ui.UsageError(cmd, errors.New("give either the name of a profile or --none"))
		case *none:
			return r.deselect()
		}
		return r.selectProfile(args[0])
	})
}

func (r *run) selectProfile(name string) error {
	if err := r.store.Select(name); err != nil {
		return err
	}
	r.showChange(name, "selected")
	r.noteVariables()
	return nil
}

func (r *run) deselect() error {
	name, err := r.store.Selected()
	if err := errors.Join(err, r.store.Deselect()); err != nil || name == "" {
		return err
	}
	r.showChange(name, "deselected")
	return nil
}

// noteVariables names the variables that override the selected profile.
func (r *run) noteVariables() {
	for _, name := range []string{settings.ServerVariable, settings.ClientConfigVariable, settings.ProfileVariable} {
		if os.Getenv(name) != "" {
			ui.Note(r.Stderr, "%s is set, and takes precedence over the selected profile", name)
		}
	}
}

func (r *run) list([]string) error {
	names, err := r.store.Names()
	if err != nil {
		return err
	}
	if len(names) == 0 {
		ui.Note(r.Stderr, "there are no profiles: see 'oncelog profile save --help'")
		return nil
	}
	selected, err := r.store.Selected()
	for _, name := range names {
		p, failed := r.store.Load(name)
		if failed != nil {
			err = ui.AddError(err, failed)
			continue
		}
		r.Out.Begin("profile")
		r.Out.String("profile", name)
		r.Out.Bool("selected", name == selected)
		r.Out.OptionalString("servers", shown(p.Get("bootstrap.servers")))
		r.Out.String("protocol", cmp.Or(strings.ToUpper(shown(p.Get("security.protocol"))), "PLAINTEXT"))
		r.Out.End()
	}
	r.noteVariables()
	return err
}

func (r *run) show(args []string) (err error) {
	name := os.Getenv(settings.ProfileVariable)
	if len(args) > 0 {
		name = args[0]
	} else if name == "" {
		if name, err = r.store.Selected(); err != nil || name == "" {
			return cmp.Or(err, errors.New("no profile is selected: name one of 'oncelog profile list'"))
		}
	}
	p, err := r.store.Load(name)
	if err != nil {
		return err
	}
	file, err := r.store.File(name)
	r.Out.File(file)
	for _, v := range p.All() {
		r.Out.Begin("property")
		r.Out.String("property", v.Title())
		r.Out.String("value", shown(v))
		r.Out.End()
	}
	return err
}

// shown returns the value of a property, unless it may be a secret.
func shown(v settings.Value) string {
	if v.PublicForClient() {
		return v.Text
	}
	return "[hidden]"
}

func (r *run) delete(args []string) error {
	if err := r.store.Delete(args[0]); err != nil {
		return err
	}
	r.showChange(args[0], "deleted")
	return nil
}

func (r *run) showChange(name, change string) {
	r.Out.Begin("change")
	r.Out.String("profile", name)
	r.Out.String("change", change)
	r.Out.End()
}
