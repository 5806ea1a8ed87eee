package main

import (
	"context"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
)

// newStore returns a store in memory with the service's topics, and a producer.
func newStore(t *testing.T) (*oncelog.Store, *oncelog.Producer) {
	store := must(oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS(), JournalBytes: 4 << 20}))
	t.Cleanup(func() { check(store.Close(context.Background())) })
	check(createTopics(t.Context(), store))
	return store, must(store.NewProducer(t.Context(), oncelog.ProducerOptions{}))
}

func TestAPI_StatusCodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, producer := newStore(t)
		running, stop := context.WithCancel(t.Context())
		defer stop()
		handler := newAPI(running, store, producer, must(store.OpenTable(running, "status")))
		want := func(status int, text, method, target, id, body string) {
			t.Helper()
			w := httptest.NewRecorder()
			r := httptest.NewRequest(method, target, strings.NewReader(body))
			r.Header.Set("Idempotency-Key", id)
			handler.ServeHTTP(w, r)
			if w.Code != status || !strings.Contains(w.Body.String(), text) {
				t.Errorf("%s %s returns %d %s, want %d with %s", method, target, w.Code, w.Body, status, text)
			}
		}
		want(400, "Idempotency-Key", "POST", "/orders/a", "", "1")
		want(400, "Idempotency-Key", "POST", "/orders/a", strings.Repeat("i", 5000), "1")
		want(400, "cents", "POST", "/orders/a", "1", "ten")
		want(400, "name", "POST", "/orders/%ff", "1", "1")
		want(413, "", "POST", "/orders/a", "1", strings.Repeat("1", 1<<20))
		want(400, "", "PUT", "/prices", "", `{"apples":-1}`)
		want(404, "", "GET", "/topics/unknown", "", "")
		want(404, "", "GET", "/topics/__transaction_state", "", "")
		want(400, "", "GET", "/topics/orders?from=-1", "", "")
		want(416, "", "GET", "/topics/orders?from=7", "", "")
		want(200, `{"records":[],"next":0}`, "GET", "/topics/orders?wait=30s", "", "")
		want(404, "no such order", "GET", "/orders/a", "", "")
		want(503, "deadline", "POST", "/orders/a", "1", "7") // The order is stored, but no pipeline runs.
		joined := make(chan error, 1)
		go func() { joined <- join(running, store, time.Hour) }()
		want(200, `{"offset":0,"repeat":true,"result":{"order":"a","status":"open","ordered":7}}`, "POST", "/orders/a", "1", "7")
		want(200, `"repeat":false,"result":{"order":"a","status":"paid","ordered":7,"paid":6}}`, "POST", "/payments/a", "1", "6")
		want(200, `{"order":"a","status":"paid","ordered":7,"paid":6}`, "GET", "/orders/a", "", "")
		want(422, "Idempotency-Key", "POST", "/orders/a", "1", "8")
		want(422, "Idempotency-Key", "POST", "/orders/b", "1", "7")
		want(200, `{"records":[{"key":"a","value":"7"}],"next":1}`, "GET", "/topics/orders", "", "")

		began := time.Now()
		time.AfterFunc(time.Second, stop)
		want(200, `{"records":[],"next":1}`, "GET", "/topics/orders?from=1&wait=30s", "", "")
		if waited := time.Since(began); waited != time.Second {
			t.Errorf("a long poll has lasted for %v, although the service stopped after 1s", waited)
		}
		check(<-joined)
		check(store.Close(t.Context()))
		want(503, "closed", "GET", "/orders/a", "", "")
		want(503, "closed", "POST", "/orders/a", "2", "7")
	})
}
