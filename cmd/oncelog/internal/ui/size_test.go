package ui

import "testing"

func TestParseSize(t *testing.T) {
	for text, want := range map[string]int64{
		"0": 0, "100": 100, "100B": 100, "1KiB": 1 << 10, "16 KiB": 16 << 10, "1.5GiB": 3 << 29, "2TiB": 2 << 40, " 3MiB ": 3 << 20,
	} {
		if got, err := parseSize(text); err != nil || got != want {
			t.Errorf("%q: %d, %v; want %d", text, got, err, want)
		}
	}
	for _, text := range []string{"", "KiB", "1KB", "1.5", "-1", "-1KiB", "1e30", "NaN", "Inf", "1KiBKiB"} {
		if got, err := parseSize(text); err == nil {
			t.Errorf("%q is %d", text, got)
		}
	}
}

func TestSizeText(t *testing.T) {
	for size, want := range map[int64]string{
		0: "0 B", 999: "999 B", 1000: "1.0 KiB", 1536: "1.5 KiB", 10 << 10: "10 KiB", 999 << 10: "999 KiB", 1000 << 10: "1.0 MiB",
		1<<30 + 1<<29: "1.5 GiB", 3 << 50: "3072 TiB",
	} {
		if got := SizeText(size); got != want {
			t.Errorf("%d: %s, want %s", size, got, want)
		}
	}
}
