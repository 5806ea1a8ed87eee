// Package client has the connection to any broker, and the commands produce and topic.
package client
