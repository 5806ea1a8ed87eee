package ui

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog/internal/basics/text"
)

// foreignFlags has oncelog's flag, with its value if that is fixed, for flags of Kafka's tools and of kcat.
var foreignFlags = map[string]string{
	"b": "server", "bootstrap-server": "server", "bootstrap-servers": "server", "broker-list": "server", "t": "topic",
	"command-config": "client-config", "consumer.config": "client-config", "producer.config": "client-config",
	"from-beginning": "from earliest", "offset": "from", "max-messages": "max", "isolation-level": "isolation",
	"replication-factor": "replicas", "compression-codec": "compression", "allow-principal": "principal",
	"to-earliest": "to earliest", "to-latest": "to latest", "to-offset": "to", "to-datetime": "to",
	"shift-by": "by", "from-file": "to-file",
}

// explainUnknownFlag adds the flag that the user may have meant to the error about an unknown one.
func explainUnknownFlag(cmd *cobra.Command, err error) error {
	unknown, is := errors.AsType[*pflag.NotExistError](err)
	if !is {
		return err
	}
	name := unknown.GetSpecifiedName()
	own, _, _ := strings.Cut(foreignFlags[name], " ")
	if cmd.Flags().Lookup(own) != nil {
		return fmt.Errorf("%w: use --%s", err, foreignFlags[name])
	}
	if letters := unknown.GetSpecifiedShortnames(); letters != "" { // It may be a long flag with one dash.
		name, _, _ = strings.Cut(letters, "=")
	}
	if nearest := nearestFlag(cmd.Flags(), strings.ToLower(name)); nearest != "" {
		return fmt.Errorf("%w; did you mean --%s?", err, nearest)
	}
	return err
}

// nearestFlag returns the flag that differs least from a name, or "" if none is similar. A flag is similar if it
// differs in at most two letters and in a third of the name, or begins with the name.
func nearestFlag(flags *pflag.FlagSet, name string) (nearest string) {
	least := 0
	flags.VisitAll(func(f *pflag.Flag) {
		n := text.EditDistance(name, f.Name)
		isSimilar := n <= min(2, len(name)/3) || (len(name) >= 3 && strings.HasPrefix(f.Name, name))
		if isSimilar && !f.Hidden && (nearest == "" || n < least) {
			nearest, least = f.Name, n
		}
	})
	return nearest
}
