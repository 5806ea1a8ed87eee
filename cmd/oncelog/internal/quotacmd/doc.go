// Package quotacmd has the command quota. It uses only Kafka's APIs, so it works with any broker.
package quotacmd
