// Package members is the command cluster, which shows and changes the members of a cluster.
package members
