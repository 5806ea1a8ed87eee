package replay

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Object is a JSON object. Values are nil, bool, int64, string, []any and Object.
type Object = map[string]any

// Parse decodes one JSON value. All numbers must be integers.
func Parse(data []byte) (any, error) {
	d := json.NewDecoder(bytes.NewReader(data))
	d.UseNumber()
	var v any
	if err := d.Decode(&v); err != nil {
		return nil, err
	}
	if _, err := d.Token(); err != io.EOF {
		return nil, fmt.Errorf("something follows the value")
	}
	return whole(v)
}

func whole(v any) (_ any, err error) {
	switch v := v.(type) {
	case json.Number:
		return v.Int64()
	case []any:
		for i := range v {
			if v[i], err = whole(v[i]); err != nil {
				return nil, err
			}
		}
	case Object:
		for k := range v {
			if v[k], err = whole(v[k]); err != nil {
				return nil, err
			}
		}
	}
	return v, nil
}

// names has the variables of a recording: numbers ($pid1), topic ids ($t.id), and words.
// A word $x gets the prefix in place of $, which topic names cannot contain.
type names struct {
	prefix  string
	start   int64 // $now, in ms
	numbers map[string]int64
	ids     map[string][16]byte

	// Of groups:
	members map[string]string // $member1: the id that the broker gave out
	sent    map[string]bool   // words of requests that are no variables
	built   map[string]any    // subscriptions and assignments by their bytes
}

func newNames(prefix string, start time.Time) *names {
	return &names{
		prefix: prefix, start: start.UnixMilli(), numbers: map[string]int64{"$broker": brokerID}, ids: map[string][16]byte{},
		members: map[string]string{}, sent: map[string]bool{}, built: map[string]any{},
	}
}

var variable = regexp.MustCompile(`\$[a-z][a-zA-Z0-9]*`)

// words is the inverse of text for words.
func (n *names) words(s string) string { return strings.ReplaceAll(s, n.prefix, "$") }

func (n *names) text(s string) string {
	return variable.ReplaceAllStringFunc(s, func(name string) string {
		if name == "$broker" {
			return strconv.Itoa(brokerID)
		}
		if id, ok := n.members[name]; ok {
			return id
		}
		return n.prefix + name[1:]
	})
}

func (n *names) number(v any) (int64, error) {
	s, ok := v.(string)
	if !ok {
		i, ok := v.(int64)
		if !ok {
			return 0, fmt.Errorf("%v is not a number", v)
		}
		return i, nil
	}
	name := variable.FindString(s)
	base, known := n.numbers[name]
	switch {
	case name == "$now":
		base = n.start
	case name == "$clock":
		base = time.Now().UnixMilli()
	case !known:
		return 0, fmt.Errorf("%q is not a number", s)
	}
	more := strings.TrimPrefix(strings.TrimPrefix(s, name), "+")
	if more == "" {
		return base, nil
	}
	i, err := strconv.ParseInt(more, 10, 64)
	return base + i, err
}

// id returns the topic id of a variable. For an unknown variable it returns an id that no
// topic has.
func (n *names) id(s string) [16]byte {
	if id, ok := n.ids[s]; ok || s == "" {
		return id
	}
	var id [16]byte
	if b, err := hex.DecodeString(strings.ReplaceAll(s, "-", "")); err == nil && len(b) == len(id) {
		copy(id[:], b)
	} else {
		copy(id[:], s)
	}
	n.ids[s] = id
	return id
}

// bytes returns the value of a field of type bytes.
func (n *names) bytes(v any) ([]byte, error) {
	if batches, ok := v.([]any); ok {
		return n.batches(batches)
	}
	if o, ok := v.(Object); ok {
		return n.consumerProtocol(o)
	}
	s, ok := v.(string)
	if !ok {
		return nil, fmt.Errorf("%v are no bytes", v)
	}
	if digits, ok := strings.CutPrefix(s, "hex:"); ok {
		return hex.DecodeString(digits)
	}
	return []byte(n.text(s)), nil
}

// keys has the keys of the requests by the names of their types.
var keys = func() map[string]int16 {
	found := map[string]int16{}
	for key := range int16(kmsg.MaxKey + 1) {
		if name := APIName(key); name != "" {
			found[name] = key
		}
	}
	return found
}()

// APIName returns the name that recordings have for an API, or "" for an unknown key.
func APIName(key int16) string {
	req := kmsg.RequestForKey(key)
	if req == nil {
		return ""
	}
	return strings.TrimSuffix(reflect.TypeOf(req).Elem().Name(), "Request")
}

// request returns the request of a step.
func (n *names) request(step Object) (kmsg.Request, error) {
	name, _ := step["send"].(string)
	key, known := keys[name]
	version, numbered := step["version"].(int64)
	if !known || !numbered {
		return nil, fmt.Errorf("there is no request %q of version %v", name, step["version"])
	}
	req := kmsg.RequestForKey(key)
	defaults(reflect.ValueOf(req))
	body, _ := step["request"].(Object)
	if err := n.fill(reflect.ValueOf(req).Elem(), body); err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	req.SetVersion(int16(version))
	return req, nil
}

// fill sets the given fields of a request. The others keep their defaults.
func (n *names) fill(to reflect.Value, from Object) error {
	for name, v := range from {
		field := to.FieldByName(name)
		if !field.IsValid() {
			return fmt.Errorf("%s has no %s", to.Type(), name)
		}
		if err := n.set(field, v); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

func (n *names) set(to reflect.Value, v any) error {
	switch {
	case v == nil:
		to.SetZero()
		return nil
	case to.Kind() == reflect.Pointer:
		to.Set(reflect.New(to.Type().Elem()))
		return n.set(to.Elem(), v)
	case to.Kind() == reflect.Array: // a topic id
		to.Set(reflect.ValueOf(n.id(v.(string))))
		return nil
	case to.Kind() == reflect.Slice && to.Type().Elem().Kind() == reflect.Uint8:
		b, err := n.bytes(v)
		to.SetBytes(b)
		return err
	case to.Kind() == reflect.Slice:
		list := v.([]any)
		to.Set(reflect.MakeSlice(to.Type(), len(list), len(list)))
		for i, e := range list {
			defaults(to.Index(i).Addr())
			if err := n.set(to.Index(i), e); err != nil {
				return err
			}
		}
		return nil
	case to.Kind() == reflect.Struct:
		return n.fill(to, v.(Object))
	case to.Kind() == reflect.Bool:
		to.SetBool(v.(bool))
		return nil
	case to.Kind() == reflect.String:
		n.sent[v.(string)] = true
		to.SetString(n.text(v.(string)))
		return nil
	case to.CanFloat(): // an integer, or a text such as "0.5"
		f, err := strconv.ParseFloat(fmt.Sprint(v), 64)
		to.SetFloat(f)
		return err
	}
	i, err := n.number(v)
	to.SetInt(i)
	return err
}

func defaults(to reflect.Value) {
	if d, ok := to.Interface().(interface{ Default() }); ok {
		d.Default()
	}
}
