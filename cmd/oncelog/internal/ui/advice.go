package ui

import (
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/internal/basics/text"
)

// adviser completes the commands that messages advise, so that they work when they are pasted. A message only quotes
// a command, such as 'oncelog topic list', and the adviser adds the broker or the directories that the user has named.
// It works on the text of standard error, because brokers and the library give such advice too.
type adviser struct {
	running  *cobra.Command
	commands map[string]*cobra.Command // by path, such as "oncelog topic list"
}

func newAdviser(root *cobra.Command, args []string) *adviser {
	a := &adviser{commands: map[string]*cobra.Command{}}
	a.running, _, _ = root.Find(args) // The run reports an unknown command.
	a.add(root)
	return a
}

func (a *adviser) add(cmd *cobra.Command) {
	a.commands[cmd.CommandPath()] = cmd
	for _, sub := range cmd.Commands() {
		a.add(sub)
	}
}

// quotedCommand matches a command from its opening quote up to the next quote.
var quotedCommand = regexp.MustCompile("['`]oncelog [^'`\n]+")

// complete returns a message with its commands completed.
func (a *adviser) complete(message string) string {
	return quotedCommand.ReplaceAllStringFunc(message, func(quoted string) string {
		words := strings.Split(quoted[1:], " ")
		n := 1
		for n < len(words) && a.commands[strings.Join(words[:n+1], " ")] != nil {
			n++
		}
		advised, rest := a.commands[strings.Join(words[:n], " ")], words[n:]
		if advised == nil || slices.Contains(rest, "--help") || slices.Contains(rest, "--server") {
			return quoted
		}
		place := a.broker(advised)
		if place == nil {
			place, rest = a.directories(advised, rest)
		}
		return quoted[:1] + strings.Join(slices.Concat(words[:n], place, rest), " ")
	})
}

// broker returns the flags with which the user has named a broker, if the advised command takes them. They have no
// secrets, which are in files. Variables and the selected profile apply to the advised command anyway.
func (a *adviser) broker(advised *cobra.Command) (flags []string) {
	if a.running.Flags().Lookup("client-config") == nil || advised.Flags().Lookup("client-config") == nil {
		return nil
	}
	for _, name := range []string{"server", "client-config", "profile"} {
		if value := a.running.Flags().Lookup(name).Value.String(); value != "" {
			flags = append(flags, "--"+name, ShellWord(value))
		}
	}
	return flags
}

// directoriesInUse matches the usage of a command whose arguments are data directories, and captures whether it takes
// several, and the name that follows them.
var directoriesInUse = regexp.MustCompile(`^\S+ \{?DIR(\.\.\.)?(?: \|[^}]*\}( [A-Z]+)?)?(?: --|$)`)

// directories returns the user's directories for an advised command that lacks them, and its other arguments. It
// completes only the commands that take several directories and change nothing by default, because advice to change a
// directory can be about another one.
func (a *adviser) directories(advised *cobra.Command, rest []string) (dirs, others []string) {
	has, wants := directoriesInUse.FindStringSubmatch(a.running.Use), directoriesInUse.FindStringSubmatch(advised.Use)
	if has == nil || wants == nil || wants[1] == "" || advised.Name() == "recover" {
		return nil, rest
	}
	args := a.running.Flags().Args()
	if has[2] != "" && len(args) > 0 {
		args = args[:len(args)-1]
	}
	switch {
	case len(args) == 0:
		return nil, rest
	case len(rest) > 0 && rest[0] == "DIR":
		rest = rest[1:]
	case len(rest) > 0 && wants[2] == "" && !strings.HasPrefix(rest[0], "-"): // It has a directory.
		return nil, rest
	}
	for _, dir := range args {
		if strings.HasPrefix(dir, "-") {
			dir = "./" + dir
		}
		dirs = append(dirs, ShellWord(dir))
	}
	return dirs, rest
}

// LastArgument returns a name as the last argument of an advised command.
func LastArgument(name string) string {
	if strings.HasPrefix(name, "-") {
		return "-- " + ShellWord(name)
	}
	return ShellWord(name)
}

// ShellWord is text.ShellWord with double quotes where they suffice, because advice stands between single quotes.
func ShellWord(name string) string {
	word := text.ShellWord(name)
	if strings.HasPrefix(word, "'") && !strings.ContainsAny(name, "\"$`!") {
		return `"` + name + `"`
	}
	return word
}
