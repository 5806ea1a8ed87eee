package admin

import (
	"fmt"
	"html"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
)

// hostileGroups are names that are hard to put into a link or a table.
var hostileGroups = []string{".", "..", "a/../b//", "100%", "%2e%2e", "?all#x &id=+", "\x00\n\x1b[2J", "caf\xe9",
	"\u202e</td><script>", "javascript:alert(1)", strings.Repeat("W", 32767), strings.Repeat("W", 32766) + "/"}

var longTopic = strings.Repeat("W", 249)

// hostileBed has the topics "wide" with 10,000 partitions and longTopic. The group hostileGroups[i] has the lag i+1,
// and the group "wide" has offsets in all partitions of that topic, and a member with every second partition.
func hostileBed(t *testing.T) *bed {
	b := newBed(t, broker.Options{})
	b.topic("wide", 10_000, oncelog.CleanupCompact)
	b.topic(longTopic, 1, oncelog.CleanupDelete)
	b.produce(b.client(), longTopic, 0, len(hostileGroups))
	for i, name := range hostileGroups {
		b.storeOffset(name, longTopic, 0, int64(len(hostileGroups)-i-1))
	}
	commits := make([]oncelog.OffsetCommit, 10_000)
	var even []int32
	for i := range commits {
		if i%2 == 0 {
			even = append(even, int32(i))
		}
		commits[i].Partition = oncelog.TopicPartition{Topic: "wide", Index: int32(i)}
	}
	must(t, b.broker.Store().Groups().Commit(t.Context(), "wide", commits, oncelog.CommitOptions{}))
	b.join(b.client(kgo.ClientID("<img src=x>"+strings.Repeat("W", 200))), "wide", "consumer", "wide", even)
	return b
}

// TestPages_HostileAndLarge shares one broker between its parts, because 10,000 partitions take time to create.
func TestPages_HostileAndLarge(t *testing.T) {
	t.Parallel()
	b := hostileBed(t)
	for i := range rowsFirst {
		b.topic(fmt.Sprint("t", i), 1, 0)
	}
	for _, path := range []string{"/", "/topics/wide", "/groups/wide"} {
		if page := b.want(path, http.StatusOK, " more: "); len(page) > 64<<10 {
			t.Errorf("%s has %d bytes", path, len(page))
		}
	}
	if page := b.want("/metrics", http.StatusOK); strings.Count(page, "\n") > 700 { // none for each of the 10,000 partitions
		t.Errorf("the metrics have %d lines", strings.Count(page, "\n"))
	}
	if n := strings.Count(b.want("/topics/wide?all=partitions", http.StatusOK), `data-name="partition"`); n != 10_000 {
		t.Errorf("the whole table has %d partitions", n)
	}
	for i, name := range hostileGroups[2:] { // a user can also type the name, except for "." and ".."
		b.want("/groups/"+url.PathEscape(name), http.StatusOK, fmt.Sprintf(`id="lag">%d<`, i+3))
	}
	t.Run("browser", func(t *testing.T) { // one Chromium for all pages, because it takes time to start
		chromium := startBrowser(t)
		browseHeld(t, chromium)
		browseHostile(&bed{t, b.admin, b.handler, b.broker}, chromium)
	})
}

// squeezed lists the words of tables that are broken across lines, other than those in long names.
const squeezed = `[...document.querySelectorAll('td, th, td bdi')].flatMap(cell => [...cell.childNodes]).
	filter(node => node.nodeType == Node.TEXT_NODE).
	flatMap(node => [...node.data.matchAll(/\b\w{2,12}\b/g)].filter(word => {
		const range = new Range
		range.setStart(node, word.index)
		range.setEnd(node, word.index + word[0].length)
		return node.length < 20 && range.getClientRects().length > 1
	})).join()`

// browseHostile opens each kind of page of a hostileBed, behind a proxy that adds a prefix to the paths.
func browseHostile(b *bed, chromium *browser) {
	t, server := b.T, httptest.NewServer(http.StripPrefix("/behind/proxy", b.handler))
	defer server.Close()
	root := server.URL + "/behind/proxy/"
	chromium.fetched = nil
	want := func(expression, want string) {
		t.Helper()
		if got := chromium.value(expression); got != want {
			t.Errorf("on %s, %s is %q, want %q", chromium.value("location"), expression, got, want)
		}
	}
	checkLayout := func() {
		t.Helper()
		for _, width := range []int{360, 1200} {
			chromium.resize(width)
			want("[...document.querySelectorAll('html, .card')].some(e => e.scrollWidth > e.clientWidth)", "false")
			want(squeezed, "")
		}
		want("document.querySelectorAll('img, script').length", "0")
	}
	for _, path := range []string{"", "topics/wide", "groups/wide", "topics/" + longTopic} {
		chromium.open(root+path+"?paused", 1200, "light")
		checkLayout()
	}

	// The page of the long topic lists the groups by their lag, so each link must lead to the page with that lag.
	links := strings.Fields(chromium.value("[...document.querySelectorAll('td a')].map(a => a.href).join(' ')"))
	if len(links) != len(hostileGroups) {
		t.Fatalf("the groups have the links %q", links)
	}
	for i, link := range links { // as the browser has resolved it
		lag := len(hostileGroups) - i
		page := b.want("/"+strings.TrimPrefix(link, root), http.StatusOK, fmt.Sprintf(`id="lag">%d<`, lag))
		if !strings.Contains(html.UnescapeString(page), "<bdi>"+nameText(hostileGroups[lag-1])+"</bdi></h1>") {
			t.Errorf("%s lacks the name of the group", link)
		}
	}
	chromium.open(links[0]+"&paused", 1200, "dark")
	checkLayout()

	chromium.follow("document.querySelector('.find').click()")
	chromium.follow("document.querySelector('input').value = '100%', document.querySelector('button').click()")
	want("[...document.querySelectorAll('td:first-child')].map(td => td.innerText)", "100%")
	checkLayout()
	for _, address := range chromium.fetched {
		if !strings.HasPrefix(address, root) && address != "data:," {
			t.Errorf("a page loads %s", address)
		}
	}
}
