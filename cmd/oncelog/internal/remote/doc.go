// Package remote has the commands user, acl and config, which manage a running broker through Kafka's
// APIs, and the Session that connects other commands to a broker. The broker need not be oncelog.
package remote
