package reference

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// addCommand adds a command that can run.
func addCommand(parent *cobra.Command, use, short string) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short, Long: "The long help.", Run: func(*cobra.Command, []string) {}}
	parent.AddCommand(cmd)
	return cmd
}

func TestCommands_ListsDirectoryCommandsWithoutTheirHelp(t *testing.T) {
	root := &cobra.Command{Use: "oncelog"}
	group := addCommand(root, "group", "Show groups")
	addCommand(group, "delete GROUP", "Delete a group")
	addCommand(group, "list {DIR... | --server HOST:PORT}", "List groups")
	addCommand(root, "secret DIR", "Do something hidden").Hidden = true
	addCommand(root, "verify DIR", "Check for damage")

	page := Commands(root)
	const want = "\nThese commands take a log directory: `group list`, `verify`.\n"
	if !strings.Contains(page, want) {
		t.Errorf("the page lacks %q:\n%s", want, page)
	}
	if strings.Contains(page, "The long help.") {
		t.Errorf("the page copies the help:\n%s", page)
	}
}
