// Package groupcmd has the group command. Its subcommands list, describe and reset work with log directories
// and with a running broker, which implement backend and editor. delete needs a broker.
package groupcmd
