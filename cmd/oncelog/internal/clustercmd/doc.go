// Package clustercmd is the command cluster, which shows and changes the members of a cluster.
package clustercmd
