package bench

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
	"time"
)

// frames shows a page at the width of a desk and of a phone, and writes what is wrong with its
// layout into the last element.
const frames = `<!DOCTYPE html><body>
<iframe src="page.html" width="1280" height="900"></iframe><iframe src="page.html" width="390" height="800"></iframe>
<script>
onload = () => {
  const wrong = [];
  for (const frame of document.querySelectorAll("iframe")) {
    const page = frame.contentDocument, width = frame.width;
    if (page.documentElement.scrollWidth > width) wrong.push("wider than " + width);
    for (const chart of page.querySelectorAll("svg[role=img]")) {
      const names = [...chart.querySelectorAll("g text")].map(e => [e.textContent, e.getBoundingClientRect()]);
      const box = chart.getBoundingClientRect();
      for (const [name, at] of names) {
        if (at.right > box.right || at.bottom > box.bottom || at.top < box.top) wrong.push(name + " is cut at " + width);
        for (const [other, there] of names)
          if (name < other && Math.abs(at.top - there.top) < at.height * 0.6) wrong.push(name + " is on " + other + " at " + width);
      }
      if (names.length < 2) wrong.push("a chart without names");
    }
    if (!page.querySelector("svg[role=img]")) wrong.push("no chart");
  }
  const paper = getComputedStyle(document.querySelector("iframe").contentDocument.body).backgroundColor;
  document.body.innerHTML = "<pre>paper " + paper + ", wrong: " + wrong.join("; ") + "</pre>";
};
</script>`

// TestPage_Browser opens a page in Chromium, if that is installed, light and dark.
func TestPage_Browser(t *testing.T) {
	browser := ""
	for _, name := range []string{"chromium", "chromium-browser", "google-chrome"} {
		if found, err := exec.LookPath(name); err == nil {
			browser = found
			break
		}
	}
	if browser == "" {
		t.Skip("no Chromium in the PATH")
	}
	dir := t.TempDir()
	for name, text := range map[string][]byte{"page.html": pageOf(t, &Page{Report: pageReport(1)}), "frames.html": []byte(frames)} {
		if err := os.WriteFile(filepath.Join(dir, name), text, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	papers := map[string]bool{}
	for _, scheme := range []string{"0", "1"} { // dark, light
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		arguments := []string{"--headless", "--disable-gpu", "--disable-dev-shm-usage", "--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update", "--disable-sync",
			"--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND", "--allow-file-access-from-files", "--blink-settings=preferredColorScheme=" + scheme, "--user-data-dir=" + filepath.Join(dir, "user"+scheme), "--virtual-time-budget=2000", "--dump-dom"}
		if os.Geteuid() == 0 { // it does not start otherwise
			arguments = append(arguments, "--no-sandbox")
		}
		out, err := exec.CommandContext(ctx, browser, append(arguments, "file://"+filepath.Join(dir, "frames.html"))...).Output()
		if err != nil {
			t.Fatalf("%s: %v", browser, err)
		}
		found := regexp.MustCompile(`<pre>paper (.*), wrong: (.*)</pre>`).FindSubmatch(out)
		if found == nil || len(found[2]) > 0 {
			t.Fatalf("scheme %s: %s", scheme, out)
		}
		papers[string(found[1])] = true
	}
	if len(papers) != 2 {
		t.Errorf("light and dark are the same: %v", papers)
	}
}
