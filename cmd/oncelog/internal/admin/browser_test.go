package admin

import (
	"bufio"
	"encoding/json"
	"flag"
	"os"
	"os/exec"
	"testing"
	"time"
)

var (
	pictures    = flag.String("pictures", "", "write pictures of the page into this directory")
	pageAddress = flag.String("page", "", "with -pictures: the admin address of your broker, such as http://127.0.0.1:9644")
)

// browser is a tab of Chromium, which is steered through its pipes.
type browser struct {
	t       *testing.T
	out     *os.File
	in      *bufio.Reader
	id      int
	session string
	fetched []string // the addresses that pages asked for
	loaded  bool
}

// startBrowser starts a Chromium that resolves no name, so that it reaches only the test's server.
func startBrowser(t *testing.T) *browser {
	program, err := exec.LookPath("chromium")
	if err != nil {
		t.Skip("Chromium is not installed")
	}
	commands, out, err := os.Pipe()
	must(t, err)
	in, answers, err := os.Pipe()
	must(t, err)
	profile, err := os.MkdirTemp("", "chromium")
	must(t, err)
	cmd := exec.Command(program, "--headless", "--no-sandbox", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
		"--disable-component-update", "--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", "--hide-scrollbars",
		"--remote-debugging-pipe", "--user-data-dir="+profile)
	cmd.ExtraFiles = []*os.File{commands, answers}
	must(t, cmd.Start())
	commands.Close()
	answers.Close()
	t.Cleanup(func() {
		out.Close() // which ends it
		defer time.AfterFunc(30*time.Second, func() { cmd.Process.Kill() }).Stop()
		cmd.Wait()
		in.Close()
		os.RemoveAll(profile) // its children may still write there, which t.TempDir would report
	})
	must(t, in.SetReadDeadline(time.Now().Add(5*time.Minute)))
	b := &browser{t: t, out: out, in: bufio.NewReader(in)}
	var tab struct{ TargetID, SessionID string }
	b.call("Target.createTarget", map[string]any{"url": "about:blank"}, &tab)
	b.call("Target.attachToTarget", map[string]any{"targetId": tab.TargetID, "flatten": true}, &tab)
	b.session = tab.SessionID
	b.call("Page.enable", nil, nil)
	b.call("Network.enable", nil, nil)
	return b
}

// message is an answer or an event.
type message struct {
	ID     int
	Method string
	Result json.RawMessage
	Error  *struct{ Message string }
	Params struct{ Request struct{ URL string } }
}

func (b *browser) next() (m message) {
	text, err := b.in.ReadBytes(0)
	must(b.t, err)
	must(b.t, json.Unmarshal(text[:len(text)-1], &m))
	switch m.Method {
	case "Network.requestWillBeSent":
		b.fetched = append(b.fetched, m.Params.Request.URL)
	case "Page.loadEventFired":
		b.loaded = true
	}
	return m
}

func (b *browser) call(method string, params map[string]any, result any) {
	b.t.Helper()
	b.id++
	request := map[string]any{"id": b.id, "method": method}
	if params != nil {
		request["params"] = params
	}
	if b.session != "" {
		request["sessionId"] = b.session
	}
	text, err := json.Marshal(request)
	must(b.t, err)
	_, err = b.out.Write(append(text, 0))
	must(b.t, err)
	m := b.next()
	for m.ID != b.id {
		m = b.next()
	}
	if m.Error != nil {
		b.t.Fatalf("%s: %s", method, m.Error.Message)
	}
	if result != nil {
		must(b.t, json.Unmarshal(m.Result, result))
	}
}

func (b *browser) resize(width int) {
	b.call("Emulation.setDeviceMetricsOverride",
		map[string]any{"width": width, "height": 800, "deviceScaleFactor": 1, "mobile": false}, nil)
}

// open loads a page on a screen of this width, with the colour scheme light or dark.
func (b *browser) open(address string, width int, scheme string) {
	b.resize(width)
	b.call("Emulation.setEmulatedMedia", map[string]any{"features": []any{map[string]any{"name": "prefers-color-scheme", "value": scheme}}}, nil)
	b.loaded = false
	for b.call("Page.navigate", map[string]any{"url": address}, nil); !b.loaded; {
		b.next()
	}
}

// follow runs an expression that leads to another page, such as a click, and waits for that page.
func (b *browser) follow(expression string) {
	b.t.Helper()
	b.loaded = false
	if got := b.value("(" + expression + ", 'done')"); got != "done" {
		b.t.Fatalf("%s fails on %s", expression, b.value("location"))
	}
	for !b.loaded {
		b.next()
	}
}

// value returns the text of an expression in the page.
func (b *browser) value(expression string) string {
	var answer struct{ Result struct{ Value string } }
	b.call("Runtime.evaluate", map[string]any{"expression": "String(" + expression + ")"}, &answer)
	return answer.Result.Value
}

func (b *browser) picture(name string) {
	b.capture(name, map[string]any{"captureBeyondViewport": true})
}

// pictureOfTop is picture for the upper left part of the page.
func (b *browser) pictureOfTop(name string, width, height int) {
	b.capture(name, map[string]any{"clip": map[string]int{"x": 0, "y": 0, "width": width, "height": height, "scale": 1}})
}

func (b *browser) capture(name string, parameters map[string]any) {
	var answer struct{ Data []byte }
	b.call("Page.captureScreenshot", parameters, &answer)
	must(b.t, os.WriteFile(name, answer.Data, 0o644))
}
