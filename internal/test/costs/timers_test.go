package costs

import (
	"context"
	"reflect"
	"strconv"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
)

// withTimers calls f while timers run from "later" to the bills, of which 200 are pending, unless the release has none.
// restart ends the timers, and starts them again.
func withTimers(s *site, f func(restart func())) {
	method := reflect.ValueOf(s.store).MethodByName("RunTimers")
	if !method.IsValid() {
		return
	}
	options := reflect.New(method.Type().In(1)).Elem()
	options.FieldByName("Topic").SetString("later")
	options.FieldByName("To").SetString(bills)
	start := func() (stop func()) {
		running, cancel := context.WithCancel(ctx)
		ended := make(chan error, 1)
		go func() {
			err, _ := method.Call([]reflect.Value{reflect.ValueOf(running), options})[0].Interface().(error)
			ended <- err
		}()
		synctest.Wait()
		return func() {
			cancel()
			check(<-ended)
		}
	}
	check(s.store.CreateTopic(ctx, "later", oncelog.TopicConfig{}))
	stop := start()
	defer func() { stop() }()
	for i := range 200 {
		sendTimer(s, inMillis(day), strconv.Itoa(i))
	}
	sleep(time.Minute)
	f(func() {
		stop()
		stop = start()
	})
}

func inMillis(delay time.Duration) string {
	return strconv.FormatInt(time.Now().Add(delay).UnixMilli(), 10)
}

// sendTimer returns when the timers have handled a request.
func sendTimer(s *site, at, id string) {
	m := message
	m.Headers = []batch.RecordHeader{{Key: "oncelog.at", Value: []byte(at)}, {Key: "oncelog.timer", Value: []byte(id)}}
	must(s.producer().Send(ctx, "later", m))
	check(s.producer().Flush(ctx))
	synctest.Wait()
}

// expectTimers compares a field of the store's metrics.
func expectTimers(s *site, field string, want int64) {
	expect(field, reflect.ValueOf(s.store.Metrics()).FieldByName(field).Int(), want)
}

func firedTimers(s *site) {
	withTimers(s, func(func()) {
		s.repeat(20, func() {
			sendTimer(s, inMillis(100*time.Millisecond), "soon")
			sleep(0)
		})
		expectTimers(s, "TimersFired", 21)
	})
}

func cancelledTimers(s *site) {
	withTimers(s, func(func()) {
		s.repeat(20, func() {
			sendTimer(s, inMillis(day), "cancelled")
			sendTimer(s, "never", "cancelled")
		})
		expectTimers(s, "TimersPending", 200)
	})
}

func idleTimers(s *site) { withTimers(s, func(func()) { idleMinute(s) }) }

func restartedTimers(s *site) {
	withTimers(s, func(restart func()) {
		s.count(restart)
		expectTimers(s, "TimersPending", 200)
	})
}
