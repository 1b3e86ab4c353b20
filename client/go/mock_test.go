package tollgate

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"sync"
	"testing"
	"time"
)

const (
	token  = "token-0123456789"
	apiKey = "apikey-0123456789"
	ticket = "ticket-0123456789"

	allowedFields = `"verdict":"allowed","identity":{"client":"acme"},"future":1,
		"response":{"status":200,"headers":{"x-ratelimit-remaining":"4"}}`
	heldFields = allowedFields + `,"hold":{"id":"h","ticket":"` + ticket + `",
		"reads":["header:x-cost","trailer:x-late","body:/N"]}`
	allowed = "{" + allowedFields + "}"
	held    = "{" + heldFields + "}"
	denied  = `{"verdict":"denied","response":{"status":429,"headers":{"retry-after":"7"},"body":"no"}}`

	// patience bounds every wait, on a busy machine too.
	patience = 30 * time.Second
)

var background = context.Background()

// A script has the responses for each last segment of a path. The last one repeats.
type script map[string][]http.HandlerFunc

// A mock is a node that records the bodies of its calls.
type mock struct {
	*httptest.Server
	t     *testing.T
	mu    sync.Mutex
	calls map[string][]object
}

func newMock(t *testing.T, responses script) *mock {
	m := &mock{t: t, calls: map[string][]object{}}
	m.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var body object
		data, _ := io.ReadAll(r.Body)
		_ = json.Unmarshal(data, &body)
		name := path.Base(r.URL.Path)
		m.mu.Lock()
		m.calls[name] = append(m.calls[name], body)
		count := len(m.calls[name])
		m.mu.Unlock()
		if steps := responses[name]; steps != nil {
			steps[min(count, len(steps))-1](w, r)
		} else {
			io.WriteString(w, "{}")
		}
	}))
	t.Cleanup(m.Close)
	return m
}

func (m *mock) client(options ...Option) *Client {
	defaults := []Option{
		WithEndpoints(m.URL), WithToken(token), WithTimeout(patience), WithOnError(func(error) {}),
	}
	client := MustNew(append(defaults, options...)...)
	client.renewInterval = 10 * time.Millisecond
	m.t.Cleanup(client.nodes.close)
	return client
}

func (m *mock) all(name string) []object {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.calls[name]
}

// call waits for a call, and returns its body.
func (m *mock) call(name string, index int) object {
	m.t.Helper()
	eventually(m.t, func() bool { return len(m.all(name)) > index })
	return m.all(name)[index]
}

func (m *mock) attempt(index int) object { return m.call("authorize", index)["attempt"].(object) }

func respond(status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Location", "/elsewhere")
		w.Header().Set("RateLimit", "r=1")
		w.WriteHeader(status)
		io.WriteString(w, body)
	}
}

func ok(body string) http.HandlerFunc { return respond(http.StatusOK, body) }

func reject(status int, code string) http.HandlerFunc {
	return respond(status, `{"error":"`+code+`","message":"text"}`)
}

// stall sends the headers, but no body.
func stall(w http.ResponseWriter, r *http.Request) {
	w.(http.Flusher).Flush()
	<-r.Context().Done()
}

func eventually(t *testing.T, condition func() bool) {
	t.Helper()
	for start := time.Now(); !condition(); time.Sleep(time.Millisecond) {
		if time.Since(start) > patience {
			t.Fatal("the condition never held")
		}
	}
}

// expect compares values with their text, as Println writes it.
func expect(t *testing.T, want string, values ...any) {
	t.Helper()
	if got := fmt.Sprintln(values...); got != want+"\n" {
		t.Errorf("\n got %swant %s", got, want)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
