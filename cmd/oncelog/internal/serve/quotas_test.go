package serve

import (
	"testing"
	"time"

	"github.com/oncelog/oncelog/broker"
)

func TestSettings_QuotaWindows(t *testing.T) {
	s, err := configured(t, "log.dir=/a\nquota.window.num=2\nquota.window.size.seconds=3\n"+
		"controller.quota.window.num=4\ncontroller.quota.window.size.seconds=5", nil)
	mustSucceed(t, err)
	want := broker.QuotaOptions{Windows: 2, WindowSize: 3 * time.Second, ControllerWindows: 4, ControllerWindowSize: 5 * time.Second}
	if s.options.Quotas != want {
		t.Errorf("got %+v, want %+v", s.options.Quotas, want)
	}
	for _, row := range quotaProperties {
		if _, err := configured(t, "log.dir=/a\n"+row.Name+"=0", nil); err == nil {
			t.Errorf("%s=0 is accepted, which Kafka refuses", row.Name)
		}
	}
}
