package topicconfig

import (
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/internal/store/catalog"
)

// Names of the keys of tiered storage.
const (
	tieredKey              = "remote.storage.enable"
	pausedKey              = "remote.log.copy.disable"
	deleteOnDisableKey     = "remote.log.delete.on.disable"
	localRetentionKey      = "local.retention.ms"
	localRetentionBytesKey = "local.retention.bytes"
)

// tierFields are the keys of tiered storage. The others have an effect only together with the first.
// deleteOnDisableKey has no field, because it applies to one change only; see Settings.Apply.
var tierFields = []field{
	{tieredKey, true,
		func(c *Config, v string) { c.Tiered = v == "true" },
		func(c *Config) string { return flagText(c.Tiered) }},
	{pausedKey, true,
		func(c *Config, v string) { c.TierPaused = v == "true" },
		func(c *Config) string { return flagText(c.TierPaused) }},
	{localRetentionKey, true,
		func(c *Config, v string) { c.LocalRetentionAge = limit(v) },
		func(c *Config) string { return limitText(c.LocalRetentionAge, "") }},
	{localRetentionBytesKey, true,
		func(c *Config, v string) { c.LocalRetentionBytes = sizeLimit(v) },
		func(c *Config) string { return orText(c.LocalRetentionBytes, "") }},
}

func flagText(set bool) string {
	if set {
		return "true"
	}
	return ""
}

// sameAsRetention is the value of local.retention.* that stands for retention.*.
const sameAsRetention = -2

// checkTier applies Kafka's rules for a tiered topic to the values that are in effect.
func checkTier(value func(name string) string) error {
	if value(tieredKey) != "true" {
		return nil
	}
	if slices.Contains(elements(value(policyKey)), "compact") {
		return fmt.Errorf("%w: %s is true, but a compacted topic cannot use tiered storage", catalog.ErrInvalidConfig, tieredKey)
	}
	for _, pair := range [...][2]string{{localRetentionKey, retentionKey}, {localRetentionBytesKey, retentionBytesKey}} {
		local, total := number(value(pair[0])), number(value(pair[1]))
		switch {
		case local == sameAsRetention || local == total:
		case total >= 0 && (local < 0 || local > total):
			return fmt.Errorf("%w: %s is %d, want -2 or 0 to %s, %d", catalog.ErrInvalidConfig, pair[0], local, pair[1], total)
		case value(pausedKey) == "true":
			return fmt.Errorf("%w: %s is true, so local segments stay as long as all others: set %s to -2", catalog.ErrInvalidConfig, pausedKey, pair[0])
		}
	}
	return nil
}
