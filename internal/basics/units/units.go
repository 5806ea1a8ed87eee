// Package units warns of durations in options that were written without their unit. Go takes the 300 in
// "OnceWindow: 300" as nanoseconds. Such a value is not refused, because programs that have it must keep working.
package units

import (
	"cmp"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"
)

// Checker logs each warning once. The zero value is ready to use, and safe for concurrent use.
type Checker struct {
	warned sync.Map // has each text as a key
}

// Check warns of each exported duration of a struct that has obviously lost its unit. It includes the options that
// the struct contains, except those of a field Store, which the store checks. A nil logger stands for slog.Default.
// The attributes say what the options belong to.
func (c *Checker) Check(logger *slog.Logger, options any, attributes ...any) {
	v := reflect.ValueOf(options)
	eachDuration(v, v.Type().Name(), func(name string, d time.Duration) {
		if !isMissing(name, d) {
			return
		}
		text := fmt.Sprintf("%s is %d, which means %v: multiply the number by its unit, such as time.Second or time.Millisecond", name, int64(d), d)
		if _, warned := c.warned.LoadOrStore(text, nil); !warned {
			cmp.Or(logger, slog.Default()).Warn(text, attributes...)
		}
	})
}

// eachDuration calls visit for the durations in v, with their names. It follows only pointers to options, because other
// objects may be in use.
func eachDuration(v reflect.Value, name string, visit func(string, time.Duration)) {
	switch v.Kind() {
	case reflect.Int64:
		if v.Type() == reflect.TypeFor[time.Duration]() {
			visit(name, time.Duration(v.Int()))
		}
	case reflect.Pointer:
		if strings.HasSuffix(v.Type().Elem().Name(), "Options") {
			eachDuration(v.Elem(), name, visit)
		}
	case reflect.Slice:
		for i := range v.Len() {
			eachDuration(v.Index(i), fmt.Sprintf("%s[%d]", name, i), visit)
		}
	case reflect.Struct:
		for field, value := range v.Fields() {
			if field.IsExported() && field.Name != "Store" {
				eachDuration(value, name+"."+field.Name, visit)
			}
		}
	}
}

// brief has the options for which programs do choose microseconds.
var brief = []string{"ProducerOptions.Linger", "FetchOptions.WaitMax", "Config.FlushEvery"}

// These are the numbers that Kafka's properties and other programs have for usual times.
const (
	secondsOfDay           = 24 * 60 * 60
	millisecondsOfHalfHour = 30 * 60 * 1000
	millisecondsOfDay      = secondsOfDay * 1000
)

// isMissing reports whether the value of an option is too short to be meant, or is a round time only as a number of
// seconds or milliseconds. One nanosecond is the usual way to say "at once" where 0 selects the default.
func isMissing(name string, d time.Duration) bool {
	switch {
	case d <= time.Nanosecond:
		return false
	case slices.Contains(brief, name):
		return d < time.Microsecond
	case d < time.Millisecond:
		return true
	case d%time.Millisecond != 0:
		return d%secondsOfDay == 0 || d%millisecondsOfHalfHour == 0
	}
	return d%millisecondsOfDay == 0 && d%(100*time.Millisecond) != 0
}
