package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/bundle"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/client"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clustercmd"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/consume"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/dump"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/groupcmd"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/offline"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/profilecmd"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/quotacmd"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/remote"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/serve"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/trimcmd"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/txncmd"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
)

func newRootCommand() *cobra.Command {
	root := &cobra.Command{
		Use:     "oncelog",
		Short:   "A Kafka-compatible broker, with tools for clients and log directories",
		Long:    rootHelp,
		Example: rootExamples,
		Version: ui.Version(),
		Args:    ui.UnknownCommand,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	root.SetVersionTemplate("oncelog {{.Version}}\n")
	ui.WrapFlags(root)
	root.AddCommand(offline.NewTopicsCommand(), dump.NewCommand(), offline.NewRecoverCommand(), offline.NewBackupCommand(), offline.NewRepairCommand(), offline.NewCompactCommand(), consume.NewCommand(), offline.NewVerifyCommand(), serve.NewCommand(), client.NewProduceCommand(), newTopicCommand(), newVersionCommand())
	root.AddCommand(offline.NewRestoreCommand(), txncmd.NewCommand(), groupcmd.NewCommand(), clustercmd.NewCommand())
	root.AddCommand(remote.NewUserCommand(), remote.NewACLCommand(), remote.NewConfigCommand(), quotacmd.NewCommand())
	root.AddCommand(profilecmd.NewCommand(), bundle.NewCommand(), newCompletionCommand())
	addBench(root)
	return root
}

func newTopicCommand() *cobra.Command {
	cmd := client.NewTopicCommand()
	cmd.AddCommand(trimcmd.NewCommand())
	return cmd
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

const rootHelp = `oncelog is a storage engine with exactly-once transactions, and a
Kafka-compatible broker that is built on it. Start the broker with
'oncelog serve --data DIR', alone or as a node of a cluster. Measure the engine
on this machine with 'oncelog bench suite'.

This command is also a client for any Kafka broker (produce, consume, topic,
group, txn, user, acl, config, quota), and a tool for the log directories of
oncelog and Apache Kafka. Save a broker's address and credentials with
'oncelog profile save'. Most commands print JSON with -o json, but serve,
version and completion do not.

These commands take a log directory: backup, cluster detach, cluster failover,
compact, consume, group describe, group list, group reset, recover, repair,
restore, serve, topics, txn abort, txn describe, txn hanging, txn list,
txn resolve, verify.
The command dump takes a log directory too, or any file in it.

Only serve, cluster detach and the commands whose help says so change a
directory, and no other program may use the directory meanwhile. The other
commands can read a directory while a single broker or a program is using it.
They refuse the directory of a cluster node that is running or has crashed.
Stop the node cleanly first, or use a command that has --server. The exception
is backup, which also copies a node that has crashed.

Some commands have other exit statuses than the following, and their help then
lists those.
` + ui.ExitCodesHelp

const rootExamples = `  # run a broker, and use it from another terminal
  oncelog serve --data data --create-topics
  echo apples | oncelog produce --server localhost:9092 --topic orders
  oncelog consume --server localhost:9092 --topic orders

  # inspect a log directory
  oncelog topics /var/lib/kafka/data
  oncelog verify /var/lib/kafka/data`
