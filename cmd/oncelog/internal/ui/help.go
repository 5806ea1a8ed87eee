package ui

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

// ExitCodesHelp is the last paragraph of commands that have no exit codes of their own.
const ExitCodesHelp = `Exit status: 0 success, 1 damage found, 2 any other error or wrong usage.`

// ReadsOnlyHelp is a paragraph for commands that never write.
const ReadsOnlyHelp = `The command only reads and takes no lock, so the directory may be in use or
crashed, unless it belongs to a cluster node.`

// ClientHelp is a paragraph for commands that connect to a broker.
const ClientHelp = `Without --server, the broker comes from --profile, from ONCELOG_SERVER or from
the selected profile: see 'oncelog profile --help'.

--client-config takes Kafka's client properties: bootstrap.servers,
security.protocol, sasl.mechanism, sasl.jaas.config (or sasl.username and
sasl.password), and ssl.truststore.* and ssl.keystore.* in PEM, PKCS12 or JKS.
OAUTHBEARER takes sasl.oauthbearer.*, or a token in ONCELOG_TOKEN.`

// HelpColumns is the width of all help.
const HelpColumns = 80

// WrapFlags makes a command and those below it wrap the descriptions of their flags.
func WrapFlags(cmd *cobra.Command) {
	wrapped := fmt.Sprintf(".FlagUsagesWrapped %d", HelpColumns)
	cmd.SetUsageTemplate(strings.ReplaceAll(cmd.UsageTemplate(), ".FlagUsages", wrapped))
}
