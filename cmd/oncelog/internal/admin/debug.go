package admin

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"

	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
)

// debugRoutes adds the routes that only 'oncelog debug bundle' needs. The clients that get profiles
// get these too.
func (a *Admin) debugRoutes(mux *http.ServeMux, o Options) {
	text := func(content string) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "text/plain; charset=utf-8")
			_, _ = io.WriteString(w, content) // it fails only if the client has left
		})
	}
	limited := standardLimits.surveying() // a disk that hangs blocks these requests too
	for path, serve := range map[string]http.Handler{
		"version":       text(fmt.Sprintf("oncelog %s\n", ui.Version())),
		"configuration": text(o.Configuration),
		"cluster":       limited(a.stateAsJSON(clusterState)),
		"topics":        limited(a.stateAsJSON(topicConfigs)),
	} {
		mux.Handle("GET /debug/"+path, onlyLocal(o.LocalProfiles, serve))
	}
}

// clusterState returns the status of the broker's cluster, or nil if the broker runs alone.
func clusterState(b *broker.Broker) any {
	if node := b.Node(); node != nil {
		return node.Status()
	}
	return nil
}

// topicConfigs returns the topics without the text that an embedding program has stored with them.
func topicConfigs(b *broker.Broker) any {
	topics := b.Store().Topics()
	for i := range topics {
		topics[i].Config.Extra = ""
	}
	return topics
}

func (a *Admin) stateAsJSON(state func(*broker.Broker) any) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		s := a.serving.Load()
		if s == nil {
			http.Error(w, "the broker is starting or stopping", http.StatusServiceUnavailable)
			return
		}
		content, err := json.MarshalIndent(state(s.broker), "", "  ")
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write(append(content, '\n')) // it fails only if the client has left
	})
}
