package settings

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func given(t testing.TB, environment []string, pairs ...string) *Properties {
	p, err := Read("", environment)
	if err != nil {
		t.Fatal(err)
	}
	for ; len(pairs) > 0; pairs = pairs[2:] {
		p.Set(pairs[0], pairs[1], FromFile, "file:1")
	}
	return p
}

// jaasOptions has what Kafka's JaasConfig reads from options; nil: it refuses them.
var jaasOptions = map[string]map[string]string{
	`;`:                                      {},
	`a="x" b='y' c=z-1.2_$ü;`:                {"a": "x", "b": "y", "c": "z-1.2_$ü"},
	"a = \"it's; a=b\"\n\tb='\"' ;":          {"a": "it's; a=b", "b": `"`},
	`a="\t\n\\\"\q\101\7\400";`:              {"a": "\t\n\\\"qA\a 0"},
	`"user_a@b"="";`:                         {"user_a@b": ""},
	"/* a=b; */ c=d // e=f\n g=\"//h\"; //i": {"c": "d", "g": "//h"},
	`a=b a=c;`:                               {"a": "c"},
	`a="secret;`:                             nil,
	`a=;`:                                    nil,
	`secret;`:                                nil,
	`a=b; Other required;`:                   nil,
}

func TestModule_AsKafka(t *testing.T) {
	for text, want := range jaasOptions {
		p := given(t, nil, "sasl.jaas.config", "a.Module Required "+text)
		m, ok := p.Get("sasl.jaas.config").Module()
		if ok != (want != nil) || ok != (p.Err() == nil) || !maps.Equal(m.Options, want) || strings.Contains(fmt.Sprint(p.Err()), "sec") {
			t.Errorf("%s: %q, %v, want %q", text, m.Options, p.Err(), want)
		}
	}
}

// TestModule_Lenient: text that Kafka refuses is read with a warning, and no password is cut short.
func TestModule_Lenient(t *testing.T) {
	for text, want := range map[string]map[string]string{
		`a=secret`:               {"a": "secret"},
		`a="x" b='y' // comment`: {"a": "x", "b": "y"},
		`a@b=sec@ret;`:           {"a@b": "sec@ret"},
		`a=sec/ret== b=/sec;`:    {"a": "sec/ret==", "b": "/sec"},
		`a=sec//ret`:             {"a": "sec//ret"},
	} {
		p := given(t, nil, "sasl.jaas.config", "a.Module required "+text)
		if m, ok := p.Get("sasl.jaas.config").Module(); !ok || !maps.Equal(m.Options, want) || len(p.Warnings()) != 1 || strings.Contains(p.Warnings()[0], "sec") {
			t.Errorf("%s: %q, %v, %q, want %q", text, m.Options, p.Err(), p.Warnings(), want)
		}
	}
}

func FuzzJAAS(f *testing.F) {
	for text := range jaasOptions {
		f.Add("S { M required " + text + " };")
	}
	f.Fuzz(func(t *testing.T, text string) {
		if m, err := readModule(text, true); (m.Options == nil) == (err == nil) {
			t.Errorf("%v, %v", m, err)
		}
		if sections, err := (&scanner{text: []rune(text)}).sections(); (sections == nil) == (err == nil) {
			t.Errorf("%v, %v", sections, err)
		}
	})
}

// TestGet_Placeholders: a placeholder is replaced as in Kafka, or it is a problem. It never stays.
func TestGet_Placeholders(t *testing.T) {
	dir := t.TempDir()
	for name, content := range map[string]string{"secrets": "a=old\na=from file", "one": "from dir\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for text, want := range map[string]string{
		"<${e:OK_A}${e::OK_A}>":             "<${e:OK_B}${e:OK_B}>", // once
		"${f:" + dir + "/secrets:a}":        "from file",
		"${d:" + dir + ":one}":              "from dir",
		"$ {a} ${b}":                        "$ {a} ${b}",
		"${e:OK_ABSENT}":                    "",
		"${e:OTHER}":                        "",
		"${e:OK_A:-default}":                "",
		"${env:OK_A}":                       "",
		"${vault:a:b}":                      "",
		"${f:" + dir + "/secrets:b}":        "",
		"${d:" + dir + ":absent}":           "",
		"${d:" + dir + ":../one}":           "",
		"${limited:" + dir + "/secrets:a}":  "",
		"${limited:" + dir + "/x/../one:a}": "",
	} {
		p := given(t, []string{"OK_A=${e:OK_B}", "OK_B=b", "OTHER=c"}, "x", text, "config.providers", "e, f,d,limited,vault",
			"config.providers.e.class", providerPackage+"EnvVarConfigProvider", "config.providers.e.param.allowlist.pattern", "OK_.*",
			"config.providers.f.class", providerPackage+"FileConfigProvider", "config.providers.d.class", providerPackage+"DirectoryConfigProvider",
			"config.providers.d.param.allowed.paths", "/absent,"+dir, "config.providers.vault.class", "com.example.Vault",
			"config.providers.limited.class", providerPackage+"FileConfigProvider", "config.providers.limited.param.allowed.paths", dir+"/x")
		if got := p.Get("x").Text; got != want || (p.Err() != nil) != (want == "") {
			t.Errorf("%s: %q, %v, want %q", text, got, p.Err(), want)
		}
	}
}

func TestSetVariables_AsImages(t *testing.T) {
	p := given(t, []string{"KAFKA_A_B__C___D=1", `KAFKA_E=x\\y\tz`, "KAFKA_F=a\\\n  b\nc", `ONCELOG_USER_G=x\y`, "KAFKA_HEAP_OPTS=-Xmx1g", "PATH=/bin"})
	p.SetVariables()
	got := map[string]string{}
	for _, v := range p.Unused() {
		got[v.Name] = v.Text
	}
	if want := map[string]string{"a.b_c-d": "1", "e": `x\\y\tz`, "f": "ab\nc", "oncelog.user.g": `x\y`}; !maps.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}
