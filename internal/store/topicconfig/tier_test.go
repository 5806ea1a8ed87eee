package topicconfig

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/store/catalog"
)

func tierTexts(list string) map[string]string {
	texts := map[string]string{}
	for pair := range strings.FieldsSeq(list) {
		name, value, _ := strings.Cut(pair, "=")
		texts[name] = value
	}
	return texts
}

// The rules are those of Kafka's LogConfig.
func TestTier_KafkasRules(t *testing.T) {
	const on = "remote.storage.enable=true "
	for list, valid := range map[string]bool{
		on:                                                       true,
		on + "local.retention.ms=604800000":                      true,
		on + "local.retention.ms=604800001":                      false,
		on + "local.retention.ms=-1":                             false,
		on + "local.retention.bytes=5":                           true,
		on + "cleanup.policy=compact,delete":                     false,
		on + "remote.log.copy.disable=true":                      true,
		"local.retention.ms=604800001":                           true,
		on + "local.retention.ms=-1 retention.ms=-1":             true,
		on + "local.retention.bytes=5 retention.bytes=4":         false,
		on + "remote.log.copy.disable=true local.retention.ms=5": false,
	} {
		var s Settings
		if err := s.Replace(tierTexts(list), &Defaults{}); (err == nil) != valid || err != nil && !errors.Is(err, catalog.ErrInvalidConfig) {
			t.Errorf("%s: %v", list, err)
		}
	}
}

func TestTier_Fields(t *testing.T) {
	var c Config
	d := &Defaults{Static: tierTexts("local.retention.ms=1000")}
	set := func(list string) {
		t.Helper()
		s := Of(&Topic{Name: "t", Config: c, Stored: c.Settings != ""})
		if err := errors.Join(s.Replace(tierTexts(list), d), s.Apply(&c, d), c.Validate()); err != nil {
			t.Fatal(err)
		}
	}
	// Earlier releases refuse a manifest with these fields.
	set("local.retention.bytes=0 remote.log.copy.disable=true remote.log.delete.on.disable=true")
	if c.Tiered || c.TierPaused || c.TierDeleteOnDisable || c.LocalRetentionAge != 0 || c.LocalRetentionBytes != 0 {
		t.Errorf("without tiered storage: %+v", c)
	}
	if s := Of(&Topic{Name: "t", Config: c, Stored: true}); len(s.Configs) != 3 {
		t.Errorf("the settings are %v", s.Configs)
	}
	set("remote.storage.enable=true local.retention.bytes=0")
	if !c.Tiered || c.LocalRetentionAge != time.Second || c.LocalRetentionBytes != 1 {
		t.Errorf("with tiered storage: %+v", c)
	}
	set("remote.log.delete.on.disable=true")
	if c.Tiered || !c.TierDeleteOnDisable {
		t.Errorf("turned off: %+v", c)
	}
}

func TestTier_KafkasRemoteStoreIsNotTakenOver(t *testing.T) {
	var s Settings
	if left := s.Move(tierTexts("remote.storage.enable=true retention.ms=5")); len(left) != 1 || len(s.Configs) != 1 || s.Origin != Moved {
		t.Errorf("%v is left, and the settings are %+v", left, s)
	}
}
