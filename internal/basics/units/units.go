// Package units finds durations that a program has written without their unit. Go takes the 300 in "OnceWindow: 300"
// as nanoseconds, so "RetentionAge: 604800000" would delete records after 0.6 seconds and not after a week.
//
// The rules are guesses, and apply only to what a Go program passes. A value that a store has recorded, that a Kafka
// client has sent or that the command has parsed is never refused. Callers wrap the errors in their own.
package units

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// trusted is set by Trust.
var trusted atomic.Bool

// Trust accepts all durations for the rest of the process. The command calls it, because its flags and properties have
// units. It reaches the library through the same functions as any program, and through many of them.
func Trust() { trusted.Store(true) }

// Check returns an error for the first exported duration of a struct that has lost its unit. It includes the options
// that the struct contains, except those of a field Store, which the store checks. A field passes if it has the same
// value in one of recorded, which are structs of the same type.
func Check[T any](options T, recorded ...T) error {
	for _, f := range fieldsOf(options) {
		err := CheckValue(f.name, f.value)
		if err != nil && !slices.ContainsFunc(recorded, func(r T) bool { return slices.Contains(fieldsOf(r), f) }) {
			return err
		}
	}
	return nil
}

// CheckValue is Check for one option. It allocates only for an error.
func CheckValue(name string, d time.Duration) error {
	if trusted.Load() || !isMissing(name, d) {
		return nil
	}
	return fmt.Errorf("%s is %d, which means %v: multiply the number by its unit, such as time.Second or time.Millisecond", name, int64(d), d)
}

// Waits checks an argument that programs pass with each call. They often compute it, as the rest of a deadline or with
// jitter, and it can then have any value. So Waits refuses only round numbers, and none once it has seen a computed
// value. The zero value is ready to use, and safe for concurrent use.
type Waits struct{ computed atomic.Bool }

// Check is CheckValue for such an argument.
func (w *Waits) Check(name string, d time.Duration) error {
	if d <= time.Nanosecond || d%time.Millisecond == 0 || w.computed.Load() {
		return nil
	}
	isRound := d <= 60 || d%5 == 0
	if isRound && isMissing(name, d) {
		return CheckValue(name, d)
	}
	if d%shortest(name) != 0 {
		w.computed.Store(true)
	}
	return nil
}

// field is a duration in some options.
type field struct {
	name  string
	value time.Duration
}

func fieldsOf(options any) []field {
	v := reflect.ValueOf(options)
	return appendFields(nil, v, v.Type().Name())
}

// appendFields appends the durations in v that are set. It follows only pointers to options, because other objects may
// be in use.
func appendFields(list []field, v reflect.Value, name string) []field {
	switch v.Kind() {
	case reflect.Int64:
		if v.Type() == reflect.TypeFor[time.Duration]() && v.Int() != 0 {
			list = append(list, field{name, time.Duration(v.Int())})
		}
	case reflect.Pointer:
		if strings.HasSuffix(v.Type().Elem().Name(), "Options") {
			list = appendFields(list, v.Elem(), name)
		}
	case reflect.Slice:
		for i := range v.Len() {
			list = appendFields(list, v.Index(i), fmt.Sprintf("%s[%d]", name, i))
		}
	case reflect.Struct:
		for i := range v.NumField() { // The iterator Fields would move list to the heap in every call.
			if f := v.Type().Field(i); f.IsExported() && f.Name != "Store" {
				list = appendFields(list, v.Field(i), name+"."+f.Name)
			}
		}
	}
	return list
}

// brief has the options for which programs do choose microseconds.
var brief = []string{"ProducerOptions.Linger", "FetchOptions.WaitMax", "Config.FlushEvery"}

// shortest returns the least value above a nanosecond that a program can mean.
func shortest(name string) time.Duration {
	if slices.Contains(brief, name) {
		return time.Microsecond
	}
	return time.Millisecond
}

// isPause reports whether an option is a timeout or a pause, for which programs choose seconds or less.
func isPause(name string) bool {
	words := []string{"Timeout", "Interval", "Backoff", "Heartbeat", "delay"}
	return slices.ContainsFunc(words, func(word string) bool { return strings.Contains(name, word) })
}

// These are the numbers that Kafka's properties and other programs have for usual times.
const (
	secondsOfDay           = 24 * 60 * 60
	millisecondsOfHalfHour = 30 * 60 * 1000
	millisecondsOfDay      = secondsOfDay * 1000

	daysMax      = 100 * 366 // of any option
	pauseDaysMax = 7
)

// isMissing reports whether the value of an option is too short to be meant, or is a round time only as a number of
// seconds or milliseconds. One nanosecond is the usual way to say "at once" where 0 selects the default.
//
// Five days in milliseconds are also 432 ms. So an age must not be a multiple of that below an hour, unless it is a
// multiple of 100 ms too. A pause may be any number of milliseconds.
func isMissing(name string, d time.Duration) bool {
	switch {
	case d <= time.Nanosecond:
		return false
	case d < time.Millisecond || slices.Contains(brief, name):
		return d < shortest(name)
	}
	isWhole := d%time.Millisecond == 0
	if d%millisecondsOfHalfHour == 0 && d <= pauseDaysMax*millisecondsOfDay && !isWhole {
		return true
	}
	if isPause(name) {
		return false
	}
	if d%millisecondsOfDay == 0 && d <= daysMax*millisecondsOfDay {
		return d%(100*time.Millisecond) != 0
	}
	return d%secondsOfDay == 0 && d <= daysMax*secondsOfDay && !isWhole
}
