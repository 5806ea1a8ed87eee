package quotacmd

import (
	"strings"
	"testing"
)

func TestParseQuotas_Accepted(t *testing.T) {
	for arg, want := range map[string]float64{
		"producer_byte_rate=1048576": 1 << 20, "producer_byte_rate=10MiB": 10 << 20, "producer_byte_rate=1.5 GiB/s": 3 << 29,
		" Consumer-Byte.Rate = 010 ": 10, "consumer_byte_rate=100B/s": 100, "consumer_byte_rate=1KiB\r": 1 << 10,
		"producer_byte_rate=1.048576E7": 10 << 20, "producer_byte_rate=1024.0": 1 << 10, // as kafka-configs.sh prints them
		"request_percentage=50": 50, "request_percentage=0.5 %": 0.5, "request_percentage=250%": 250,
		"controller_mutation_rate=0.25/s": 0.25,
	} {
		got, err := parseQuotas(entity{typeUser: nil}, []string{arg})
		if err != nil || got[0].value != want {
			t.Errorf("%q: %v, %v; want %v", arg, got, err, want)
			continue
		}
		text := got[0].name + "=" + valueText(got[0].name, want)
		if again, err := parseQuotas(entity{typeUser: nil}, []string{text}); err != nil || again[0].value != want {
			t.Errorf("%q is shown as %s, which is read as %v, %v", arg, text, again, err)
		}
	}
}

func TestParseQuotas_Refused(t *testing.T) {
	for args, want := range map[string]string{
		"producer_byte_rate":                          "want QUOTA=VALUE",
		"produce=1":                                   "want one of producer_byte_rate, ",
		"producer_byte_rate=":                         "is not a size",
		"producer_byte_rate=10MB":                     "KiB, MiB",
		"producer_byte_rate=1,024":                    "is not a size",
		"producer_byte_rate=10.000":                   "without separators",
		"producer_byte_rate=1.5":                      "whole number",
		"producer_byte_rate=0":                        "quota delete",
		"producer_byte_rate=0MiB":                     "quota delete",
		"producer_byte_rate=-1":                       "quota delete",
		"producer_byte_rate=1e30":                     "too large",
		"producer_byte_rate=50%":                      "is not a size",
		"request_percentage=1e999":                    "too large",
		"request_percentage=NaN":                      "want a number",
		"request_percentage=0x10":                     "want a number",
		"request_percentage=1,5":                      "want a number",
		"controller_mutation_rate=1KiB":               "want a number",
		"connection_creation_rate=1":                  "use --ip",
		"producer_byte_rate=1,consumer_byte_rate=1":   "an argument of its own",
		"request_percentage=1 request.percentage=1.5": "given twice",
	} {
		if got, err := parseQuotas(entity{typeUser: nil}, strings.Fields(args)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, %v; want an error with %q", args, got, err, want)
		}
	}
}

func TestValueText(t *testing.T) {
	for value, want := range map[float64]string{
		1: "1B/s", 768: "768B/s", 1e6: "1000000B/s", 1 << 10: "1KiB/s", 3 << 19: "1.5MiB/s", 1<<20 + 1<<10: "1025KiB/s", 1 << 50: "1024TiB/s",
	} {
		if got := valueText("producer_byte_rate", value); got != want {
			t.Errorf("%v is %s, want %s", value, got, want)
		}
	}
}
