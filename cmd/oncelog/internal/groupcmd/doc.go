// Package groupcmd has the group command. Its subcommands list and describe work with log directories
// and with a running broker, which are the two implementations of backend. reset and delete need a broker.
package groupcmd
