package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/client"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clustercmd"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/consume"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/dump"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/offline"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/serve"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/steer"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
)

func newRootCommand() *cobra.Command {
	root := &cobra.Command{
		Use:     "oncelog",
		Short:   "Look into Kafka log directories",
		Long:    rootHelp,
		Example: rootExamples,
		Version: ui.Version(),
		Args:    ui.UnknownCommand,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	root.SetVersionTemplate("oncelog {{.Version}}\n")
	ui.WrapFlags(root)
	root.AddCommand(offline.NewTopicsCommand(), dump.NewCommand(), offline.NewRecoverCommand(), offline.NewBackupCommand(), offline.NewRepairCommand(), offline.NewCompactCommand(), consume.NewCommand(), offline.NewVerifyCommand(), serve.NewCommand(), client.NewProduceCommand(), client.NewTopicCommand(), newVersionCommand())
	root.AddCommand(steer.NewTxnCommand(), steer.NewGroupCommand(), steer.NewUserCommand(), steer.NewACLCommand(), steer.NewConfigCommand(), clustercmd.NewCommand())
	addBench(root)
	return root
}

func newVersionCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "version",
		Short:   "Print the version",
		Example: "  oncelog version",
		Args:    ui.Usage(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			_, err := fmt.Fprintf(cmd.OutOrStdout(), "oncelog %s\n", ui.Version())
			return err
		},
	}
}

// The help of each command is in <command>_help.go. Its lines have at most 80 columns.

const rootHelp = `oncelog reads the log directories of Apache Kafka and of the oncelog engine.
It is also a broker (serve), alone or as a node of a cluster (cluster), and a
client of any broker (produce, consume, topic, group, txn, user, acl, config).

Start with 'oncelog topics DIR', which lists what is in a directory.

` + ui.ExitCodesHelp

const rootExamples = `  oncelog topics /var/lib/kafka/data
  oncelog consume /var/lib/kafka/data --topic orders
  oncelog verify /var/lib/kafka/data`
