package admin

import (
	"net/http"
	"strings"
)

// searchView is what the search page shows: the front page's tables, for a survey of the matching topics and groups.
type searchView struct {
	frontView
	Query string
}

// searchPage serves the topics and groups whose name contains the parameter q.
func (s *serving) searchPage(w http.ResponseWriter, r *http.Request) {
	found := *s.survey()
	v := searchView{frontView{frame: newFrame(r, &found)}, strings.TrimSpace(r.URL.Query().Get("q"))}
	v.Title, v.Paused = "Search", true // loading the page again would discard what the user is typing
	found.Topics = search(found.Topics, v.Query, func(t *topicState) string { return t.Name })
	found.Groups = search(found.Groups, v.Query, func(g *groupState) string { return g.Name })
	render(w, http.StatusOK, "search.gohtml", &v)
}

// search returns the elements whose name contains query, ignoring case. Exact matches come first. A name also matches
// as the pages show it, with its control characters escaped.
func search[T any](all []T, query string, nameOf func(*T) string) []T {
	var exact, others []T
	query = strings.ToLower(query)
	for i := range all {
		switch name := nameOf(&all[i]); {
		case strings.EqualFold(name, query):
			exact = append(exact, all[i])
		case strings.Contains(strings.ToLower(name), query), strings.Contains(strings.ToLower(nameText(name)), query):
			others = append(others, all[i])
		}
	}
	return append(exact, others...)
}
