package workload

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"
	"unicode/utf16"
)

// readText reads a workload from a file with this content, in a directory that has the file "ten" with ten bytes.
func readText(t testing.TB, content string) (Spec, error) {
	t.Chdir(t.TempDir())
	for name, content := range map[string]string{"w.yaml": content, "ten": "0123456789"} {
		if err := os.WriteFile(name, []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return ReadFile("w.yaml")
}

const minimal = "messageSize: 10\ntestDurationMinutes: 5\n"

func TestReadFile_Values(t *testing.T) {
	defaults := Spec{Name: "w.yaml", Topics: 1, Partitions: 1, Producers: 1, Consumers: 1, Sizes: []Size{{10, 1}}, Keys: "NO_KEY",
		DrainShare: 1, Warmup: time.Minute, Length: 5 * time.Minute}
	for content, change := range map[string]func(*Spec){
		"":                                  func(*Spec) {},
		"name: 010\npayloadFile:":           func(s *Spec) { s.Name = "010" },
		"payloadFile: ten":                  func(s *Spec) { s.Payload = []byte("0123456789") },
		"keyDistributor: \"RANDOM_NANO\"":   func(s *Spec) { s.Keys = KeysAtRandom },
		"producerRate: 10_000":              func(s *Spec) { s.Rate = 10_000 },
		"warmupDurationMinutes: 0.5 # half": func(s *Spec) { s.Warmup = 30 * time.Second },
		"consumerBacklogSizeGB: 2\nbacklogDrainRatio: 0.75": func(s *Spec) { s.Backlog, s.DrainShare = 2<<30, 0.75 },
		"topics: 2\npartitionsPerTopic: 3\nproducersPerTopic: &n 4\nsubscriptionsPerTopic: 5\nconsumerPerSubscription: *n": func(s *Spec) {
			s.Topics, s.Partitions, s.Producers, s.Groups, s.Consumers = 2, 3, 4, 5, 4
		},
		"useRandomizedPayloads: true\nrandomBytesRatio: 0.5\nrandomizedPayloadPoolSize: 7\npayloadFile: absent": func(s *Spec) {
			s.RandomPool, s.RandomShare = 7, 0.5
		},
		"messageSizeDistribution:\n  0-256: 80\n  \"256-1KB\": 0\n  1KB-4KB: 2.5": func(s *Spec) { s.Sizes = []Size{{256, 80}, {4096, 2.5}} },
	} {
		want := defaults
		change(&want)
		if got, err := readText(t, minimal+content); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s\ngot  %+v, %v\nwant %+v", content, got, err, want)
		}
	}
}

func TestReadFile_AsEditorsSaveIt(t *testing.T) {
	const content = "name: Bücher\n" + minimal
	want, _ := readText(t, content)
	wide := []byte{0xff, 0xfe}
	for _, unit := range utf16.Encode([]rune(content)) {
		wide = append(wide, byte(unit), byte(unit>>8))
	}
	for _, saved := range []string{"\ufeff" + content, strings.ReplaceAll(content, "\n", "\r\n"), string(wide), "---\n" + strings.TrimSpace(content)} {
		if got, err := readText(t, saved); err != nil || !reflect.DeepEqual(got, want) || got.Name != "Bücher" {
			t.Errorf("%q: %+v, %v", saved, got, err)
		}
	}
}

func TestReadFile_Mistakes(t *testing.T) {
	for content, want := range map[string]string{
		minimal + "consumersPerSubscription: 2":                          `w.yaml:3: the key "consumersPerSubscription" is unknown; the nearest known key is consumerPerSubscription`,
		minimal + "messageSize: 11":                                      "w.yaml:3: messageSize is already set in line 1",
		minimal + "topics: 1.5":                                          `w.yaml:3: topics is "1.5", want a whole number from 1 to`,
		minimal + "topics: 0":                                            `w.yaml:3: topics is "0"`,
		minimal + "topics:":                                              `w.yaml:3: topics is ""`,
		minimal + "producerRate: 10,000":                                 `w.yaml:3: producerRate is "10,000", want a number`,
		minimal + "producerRate: NaN":                                    `w.yaml:3: producerRate is "NaN"`,
		minimal + "keyDistributor: RANDOM":                               "w.yaml:3: keyDistributor is \"RANDOM\", want NO_KEY or",
		minimal + "name: [a, b]":                                         "w.yaml:3: name must have a single value",
		minimal + "name: a: b":                                           "w.yaml:3: this is not valid YAML",
		minimal + "payloadFile: absent":                                  "w.yaml:3: open absent: no such file or directory; the path",
		minimal + "payloadFile: w.yaml":                                  "w.yaml:3: w.yaml must have exactly the 10 bytes",
		minimal + "messageSizeDistribution: 5":                           "w.yaml:3: messageSizeDistribution needs",
		minimal + "messageSizeDistribution:\n  1KB-1GB: 1":               `w.yaml:4: the range is "1KB-1GB"`,
		minimal + "messageSizeDistribution:\n  1-2: -1":                  `w.yaml:4: the weight is "-1"`,
		minimal + "messageSizeDistribution:\n  1-2: 1\npayloadFile: ten": "w.yaml:5: a payloadFile has only one size",
		minimal + "---\n" + minimal:                                      "w.yaml must have one YAML document",
		"":                                                               "w.yaml must have one YAML document",
		"- 1":                                                            "w.yaml must have one YAML document",
		"messageSize: 10":                                                "w.yaml: testDurationMinutes is missing",
		"testDurationMinutes: 1":                                         "w.yaml: messageSize is missing",
		strings.Repeat("#", 1<<20+1):                                     "w.yaml is larger than 1 MiB",
	} {
		if _, err := readText(t, content); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%.100s\ngot  %v\nwant %s", content, err, want)
		}
	}
}

func FuzzReadFile(f *testing.F) {
	f.Add(minimal + "messageSizeDistribution:\n  0-1KB: 1\n")
	f.Add("a: &a [*a]")
	f.Fuzz(func(t *testing.T, content string) {
		if strings.Contains(content, "payloadFile") { // It would read files outside the test.
			return
		}
		if s, err := readText(t, content); err == nil && s.Check() == nil {
			if n := s.Needs(false); !(n.Disk > 0 && n.Memory > 0 && n.Time > 0) {
				t.Errorf("%+v needs %+v", s, n)
			}
		}
	})
}

func TestOwnFiles_TakeUnderAMinute(t *testing.T) {
	paths, err := filepath.Glob("../../../bench/workloads/*.yaml")
	if err != nil || len(paths) != 4 {
		t.Fatalf("found %v, %v", paths, err)
	}
	for _, path := range paths {
		s, err := ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if err, needs := s.Check(), s.Needs(false); err != nil || needs.Time > 50*time.Second {
			t.Errorf("%s takes %v: %v", path, needs.Time, err)
		}
	}
}

func TestNeeds_NameTheLimit(t *testing.T) {
	for content, want := range map[string]string{
		"topics: 1000000":                       "needs 1000000 partitions, and the limit is 20000",
		"topics: 10000\nproducersPerTopic: 1e5": "file descriptors",
		"messageSizeDistribution: {0-768KB: 1, 0-767KB: 1, 0-766KB: 1, 0-765KB: 1, 0-764KB: 1, 0-763KB: 1}\n" +
			"useRandomizedPayloads: true\nrandomizedPayloadPoolSize: 1e6": "GiB of memory",
		"subscriptionsPerTopic: 1\nproducerRate: 1000\nconsumerBacklogSizeGB: 100": "GiB of disk space, and 50.0 GiB are free",
	} {
		s, err := readText(t, minimal+content)
		if err != nil {
			t.Fatal(err)
		}
		if err := s.Needs(true).Check(50 << 30); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s\ngot %v, want %s", content, err, want)
		}
	}
}

func TestContents_FollowTheSpec(t *testing.T) {
	c := newContents(&Spec{Sizes: []Size{{100, 3}, {1000, 1}}, RandomPool: 5, RandomShare: 0.5, Keys: KeysInOrder})
	const records = 40_000
	sizes, keys := map[int]int{}, map[string]int{}
	for n := range uint64(records) {
		value := c.value(n)
		if half := len(value) / 2; strings.Trim(string(value[half:]), "\x00") != "" || strings.Count(string(value[:half]), "\x00") > half/4 {
			t.Fatalf("the value %x is not half random", value)
		}
		sizes[len(value)]++
		keys[string(c.key(n))]++
	}
	if share := float64(sizes[1000]) / records; len(sizes) != 2 || share < 0.22 || share > 0.28 {
		t.Errorf("the sizes are %v, want a quarter with 1000", sizes)
	}
	if len(keys) != 10_000 || keys[string(c.key(0))] != 4 || len(c.key(0)) != 10 {
		t.Errorf("there are %d keys, such as %q", len(keys), c.key(0))
	}
}
