package broker

import (
	"context"
	"crypto/rand"
	"encoding/base64"

	"github.com/oncelog/oncelog"
)

// clusterProperty is the name of the cluster id, in the store and in Kafka's directories.
const clusterProperty = "cluster.id"

// clusterID returns the id of the cluster. A new store gets one that stays.
func clusterID(store *oncelog.Store) (string, error) {
	id, err := store.Property(clusterProperty)
	if err != nil || id != "" {
		return id, err
	}
	var random [16]byte
	if _, err := rand.Read(random[:]); err != nil {
		return "", err
	}
	id = base64.RawURLEncoding.EncodeToString(random[:])
	return id, store.SetProperty(context.Background(), clusterProperty, id)
}
