package measure

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
)

// benchPage writes a report as a web page, if that is requested.
type benchPage struct {
	name  string
	peers []string
	goals bool       // --goals
	page  bench.Page // with the reports of peers
}

func (p *benchPage) htmlFlag(cmd *cobra.Command) {
	cmd.Flags().StringVar(&p.name, "html", "", "also write the results to this `file`, as a self-contained web page")
}

func (p *benchPage) flags(cmd *cobra.Command) {
	p.htmlFlag(cmd)
	cmd.Flags().StringArrayVar(&p.peers, "peers", nil, "add the results in this `file` to the web page; "+
		"'make bench-peers SAVE=file' and 'make bench-kafka SAVE=file' write such files; can be repeated")
}

// check returns what is wrong with the flags, before something is measured. inputs are files that the page must not replace.
func (p *benchPage) check(inputs ...string) error {
	for _, name := range p.peers {
		if name == "" {
			continue
		}
		if p.name == "" {
			return errors.New("--peers is for the page: give --html too")
		}
		r, err := readReport(name)
		if err != nil {
			return err
		}
		if r.Profile == "brokers" {
			p.page.Brokers = r
		} else {
			p.page.Peers = r
		}
	}
	if p.name == "" {
		return nil
	}
	if info, err := os.Stat(filepath.Dir(p.name)); err != nil {
		return ui.Unreadable(filepath.Dir(p.name), err)
	} else if !info.IsDir() {
		return fmt.Errorf("%s is not a directory", filepath.Dir(p.name))
	}
	existing, err := os.Stat(p.name)
	if err != nil {
		return nil
	}
	if !existing.Mode().IsRegular() {
		return fmt.Errorf("%s is not a file; name a new one, or one to replace", p.name)
	}
	for _, name := range slices.Concat(inputs, p.peers) {
		if input, err := os.Stat(name); err == nil && os.SameFile(input, existing) {
			return fmt.Errorf("--html would replace %s, which this command reads; name another file for the page", name)
		}
	}
	return nil
}

// write writes the page. before has the results to compare with; nil: none.
func (p *benchPage) write(cmd *cobra.Command, r, before *bench.Report) (err error) {
	if p.name == "" {
		return nil
	}
	f, err := os.Create(p.name)
	if err != nil {
		return ui.Unreadable(p.name, err)
	}
	p.page.Report, p.page.Before = r, before
	p.page.WithoutGoals = !p.goals && slices.Contains(benchProfiles, bench.Profile(r.Profile))
	if err := errors.Join(p.page.WriteHTML(f), f.Close()); err != nil {
		return fmt.Errorf("write %s: %w", p.name, err)
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "the page is in %s\n", p.name)
	return nil
}
