package admin

import (
	"bytes"
	"embed"
	"html/template"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/clustercmd"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/basics/text"
)

var (
	//go:embed templates/*.gohtml
	templateFiles embed.FS
	//go:embed templates/page.css
	pageStyle string
)

var templates = template.Must(template.New("").Funcs(template.FuncMap{
	"size": ui.SizeText, "number": numberText, "name": nameText, "printable": ui.Printable, "plain": text.Plain,
	"counted": counted[int], "counted64": counted[int64], "date": dateText, "summary": clustercmd.Summary,
	"style": func() template.CSS { return template.CSS(pageStyle) },
}).ParseFS(templateFiles, "templates/*.gohtml"))

// contentPolicy allows no script, and loads nothing besides the page.
const contentPolicy = "default-src 'none'; style-src 'unsafe-inline'; img-src data:; form-action 'self'; " +
	"frame-ancestors 'none'"

// started is when the process began, nearly.
var started = time.Now()

// frame has what all pages share. With ?paused a page does not load itself again. With ?all=ID it also has every row
// of the table with that id, and with ?all of each table.
type frame struct {
	*survey // nil: the broker is not ready
	Title   string
	Paused  bool
	Root    string // the relative link to the front page, which also works behind a proxy that adds a prefix

	path  string // below Root, escaped
	query url.Values
}

func newFrame(r *http.Request, s *survey) frame {
	f := frame{survey: s, Root: "./", path: strings.TrimPrefix(r.URL.EscapedPath(), "/"), query: r.URL.Query()}
	f.Paused = f.query.Has("paused") || f.query.Has("all")
	if depth := strings.Count(f.path, "/"); depth > 0 {
		f.Root = strings.Repeat("../", depth)
	}
	return f
}

// page returns a handler that calls serve while the broker serves clients.
func (a *Admin) page(serve func(*serving, http.ResponseWriter, *http.Request)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if s := a.serving.Load(); s != nil {
			serve(s, w, r)
			return
		}
		renderNotice(w, http.StatusServiceUnavailable, newFrame(r, nil), "The broker is starting or stopping",
			"After a crash, the broker first recovers its data. Clients wait meanwhile.")
	})
}

// noticeView is a page that says why the requested page cannot be shown.
type noticeView struct {
	frame
	Text string
}

func renderNotice(w http.ResponseWriter, status int, f frame, title, text string) {
	f.Title = title
	render(w, status, "notice.gohtml", &noticeView{f, text})
}

func render(w http.ResponseWriter, status int, name string, view any) {
	var page bytes.Buffer
	if err := templates.ExecuteTemplate(&page, name, view); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("Content-Security-Policy", contentPolicy)
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	_, _ = page.WriteTo(w) // it fails if the client has gone
}

// Ready reports whether there is a survey.
func (f *frame) Ready() bool { return f.survey != nil }

// Searching reports whether this is the search page.
func (f *frame) Searching() bool { return f.path == "search" }

// Version returns the version of oncelog.
func (f *frame) Version() string { return ui.Version() }

// Ago returns the time between t and the survey.
func (f *frame) Ago(t time.Time) string { return ageText(f.At.Sub(t)) }

// Uptime returns for how long the process runs.
func (f *frame) Uptime() string { return f.Ago(started) }

// Outage returns the reason why this broker takes no records, or "". Its numbers may then be out of date.
func (f *frame) Outage() string {
	if found := f.counters.findings(); len(found) > 0 && found[0].Level == levelDown {
		return found[0].What
	}
	return ""
}

// Rows of a table: at first, at first if it lists partitions, and when all are asked for.
const (
	rowsFirst       = 20
	partitionsFirst = 50
	rowsMax         = 10_000
)

// shown is the head of a list.
type shown[T any] struct {
	Rows []T
	More int
}

func head[T any](all []T, n int) shown[T] {
	return shown[T]{all[:min(len(all), n)], max(len(all)-n, 0)}
}

// table has the rows of a table that a page shows.
type table[T any] struct {
	shown[T]
	AllLink string // "": the page shows as many rows as it can
}

// newTable returns the first rows, or as many as possible if the request asks for all. The table's heading has the id.
func newTable[T any](f *frame, id string, all []T, first int) table[T] {
	if asked := f.query.Get("all"); f.query.Has("all") && (asked == "" || asked == id) {
		return table[T]{shown: head(all, rowsMax)}
	}
	return table[T]{head(all, first), f.LinkWith("all", id) + "#" + id}
}
