package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

// The help of each command is in <command>_help.go. Its lines have at most 80 columns.

const rootHelp = `oncelog reads the log directories of Apache Kafka and of the oncelog engine.
It is also a broker (serve), and a client of any broker (produce, consume,
topic).

Start with 'oncelog topics DIR', which lists what is in a directory.

` + exitCodesHelp

const rootExamples = `  oncelog topics /var/lib/kafka/data
  oncelog consume /var/lib/kafka/data --topic orders
  oncelog verify /var/lib/kafka/data`

// exitCodesHelp is the last paragraph of commands that have no exit codes of their own.
const exitCodesHelp = `Exit status: 0 sound, 1 damage found, 2 any other error (wrong usage included).`

// readsOnlyHelp is a paragraph for commands that never write.
const readsOnlyHelp = `Nothing is written and no lock is taken: the directory may be in use or crashed.`

// clientHelp is a paragraph for commands that connect to a broker.
const clientHelp = `--client-config takes Kafka's client properties: bootstrap.servers,
security.protocol, sasl.mechanism, sasl.jaas.config (or sasl.username and
sasl.password), and ssl.truststore.* and ssl.keystore.* of the type PEM.`

// helpColumns is the width of all help.
const helpColumns = 80

// wrapFlags makes a command and those below it wrap the descriptions of their flags.
func wrapFlags(cmd *cobra.Command) {
	wrapped := fmt.Sprintf(".FlagUsagesWrapped %d", helpColumns)
	cmd.SetUsageTemplate(strings.ReplaceAll(cmd.UsageTemplate(), ".FlagUsages", wrapped))
}
