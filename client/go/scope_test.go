package tollgate

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

const (
	billed     = "{" + allowedFields + `,"route":"api","counted":"A","statuses":[{}],"refund_ticket":"refund"}`
	uncounted  = `{"verdict":"allowed","identity":{},"response":{"status":200},"refund_ticket":null}`
	queued     = "{" + heldFields + `,"delay_seconds":600}`
	noRoute    = `{"verdict":"denied","reason":"no_route","response":{"status":404}}`
	grpcDenied = `{"verdict":"denied","response":{"status":200,"headers":{"grpc-status":"8"}}}`
)

func idle(http.ResponseWriter, *http.Request) {}

// changed passes on a changed clone of the request.
func changed(change func(*http.Request), next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		r = r.Clone(r.Context())
		change(r)
		next.ServeHTTP(w, r)
	}
}

func toAdmin(r *http.Request)      { r.URL.Path = "/admin" }
func toSubrequest(r *http.Request) { r.URL.Path, r.RequestURI = "/admin", "" }

// fields returns one field of every call so far.
func (m *mock) fields(name, field string) (values []any) {
	for _, body := range m.all(name) {
		values = append(values, body[field])
	}
	return values
}

func TestNestedMiddlewareAsksAgainAfterAnyChange(t *testing.T) {
	const again, alone = "[<nil> A] 10.0.0.1 map[a:b]", "[<nil> <nil>] 192.0.2.1 <nil>"
	for _, c := range []struct {
		route, token, want string
		change             func(*http.Request)
	}{
		{"api", token, "[<nil>] 10.0.0.1 map[a:b]", func(*http.Request) {}},
		{"api", token, again, func(r *http.Request) { r.Header.Set("Cookie", "a") }},
		{"api", token, again, func(r *http.Request) { r.Host = "other" }},
		{"api", token, again, toAdmin},
		{"", token, again, func(*http.Request) {}},
		{"other", token, "[<nil> A] 192.0.2.1 <nil>", func(*http.Request) {}},
		{"api", "other", alone, func(*http.Request) {}},
		{"api", token, alone, toSubrequest},
	} {
		m, w := newMock(t, script{"authorize": {ok(billed), ok(uncounted)}}), httptest.NewRecorder()
		inner := m.client(WithToken(c.token)).ProtectFunc(c.route, idle)
		m.client().ProtectFunc("api", changed(c.change, inner), func(request *Request, _ *http.Request) {
			request.IP, request.Values = "10.0.0.1", map[string]string{"a": "b"}
		}).ServeHTTP(w, httptest.NewRequest("GET", "/", nil))
		last := m.call("authorize", len(m.all("authorize"))-1)
		expect(t, c.want, m.fields("authorize", "counted"), last["ip"], last["values"])
		expect(t, "4 []", w.Header().Get("X-RateLimit-Remaining"), m.all("settle"))
	}
}

func TestEndedRequestIsNotReused(t *testing.T) {
	m := newMock(t, script{"authorize": {ok(billed)}})
	var ended *http.Request
	handler := m.client().ProtectFunc("api", func(_ http.ResponseWriter, r *http.Request) { ended = r })
	get(handler)
	handler.ServeHTTP(httptest.NewRecorder(), ended)
	expect(t, "[<nil> <nil>]", m.fields("authorize", "counted"))
}

func TestSubrequestKeepsItsUsage(t *testing.T) {
	m := newMock(t, script{"authorize": {ok(held)}})
	protect := m.client().ProtectFunc
	get(protect("api", changed(toSubrequest, protect("api", use42))))
	expect(t, "[map[input:42] <nil>]", m.fields("settle", "usage"))
}

func TestInnerRefusalRefundsOuterRoutes(t *testing.T) {
	for _, refusal := range []http.HandlerFunc{ok(denied), ok(grpcDenied), reject(400, "bad_request")} {
		m := newMock(t, script{"authorize": {ok(billed), ok(held), refusal}})
		protect := m.client().Protect
		get(protect("api")(protect("api")(protect("b")(protect("c")(nil)))))
		expect(t, "[not_started not_started] refund", m.fields("settle", "end"), m.call("settle", 1)["ticket"])
	}
}

func TestInnerRefusalGivesNoFreeWork(t *testing.T) {
	var client *Client
	deny := func(w http.ResponseWriter, r *http.Request) { client.Protect("b")(nil).ServeHTTP(w, r) }
	for _, handler := range []http.HandlerFunc{
		changed(toSubrequest, http.HandlerFunc(deny)),
		func(w http.ResponseWriter, r *http.Request) { deny(httptest.NewRecorder(), r) },
		func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, "work"); deny(w, r) },
		func(w http.ResponseWriter, r *http.Request) { use42(w, r); deny(w, r) },
		func(w http.ResponseWriter, r *http.Request) {
			client.ProtectFunc("api", idle).ServeHTTP(w, r)
			deny(w, r)
		},
	} {
		for _, denial := range []string{denied, grpcDenied} {
			m := newMock(t, script{"authorize": {ok(billed), ok(denial)}})
			client = m.client()
			get(client.Protect("api")(handler))
			expect(t, "<nil> []", client.Close(), m.all("settle"))
		}
	}
}

func TestCloseRefundsRequestInInnerQueue(t *testing.T) {
	m := newMock(t, script{"authorize": {ok(billed), ok(queued)}})
	client, status := m.client(), make(chan int)
	go func() { status <- get(client.Protect("api")(client.Protect("b")(nil))) }()
	expect(t, "[h]", m.call("renew", 1)["holds"])
	expect(t, "<nil> [not_started not_started] 503", client.Close(), m.fields("settle", "end"), <-status)
}

func TestUploadThatLeavesSlowDecisionIsAbandoned(t *testing.T) {
	for _, rest := range []string{"\r\nbody", "\r\nbo", "Expect: 100-continue\r\n\r\n"} {
		m := newMock(t, script{"authorize": {stall}})
		app := httptest.NewServer(m.client(WithTimeout(2 * patience)).Protect("api")(nil))
		conn := must(net.Dial("tcp", app.Listener.Addr().String()))
		io.WriteString(conn, "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 4\r\n"+rest)
		m.call("authorize", 0)
		expect(t, "<nil> [1]", conn.Close(), m.call("abandon", 0)["sequences"])
		app.Close()
	}
}

func TestHTTP2UploadLeavesInnerQueue(t *testing.T) {
	m := newMock(t, script{"authorize": {ok(billed), ok(queued)}})
	protect := m.client().Protect
	app := httptest.NewUnstartedServer(protect("api")(protect("b")(nil)))
	app.EnableHTTP2 = true
	app.StartTLS()
	defer app.Close()
	ctx, leave := context.WithCancel(background)
	go app.Client().Do(must(http.NewRequestWithContext(ctx, "POST", app.URL, strings.NewReader("body"))))
	m.call("renew", 0)
	leave()
	expect(t, "not_started not_started", m.call("settle", 0)["end"], m.call("settle", 1)["end"])
}

func TestRewrittenPathIsJudgedToo(t *testing.T) {
	for second, want := range map[string]string{uncounted: "200 []", noRoute: "200 []", denied: "429 [refund]"} {
		m := newMock(t, script{"authorize": {ok(billed), ok(second)}})
		handler := m.client().ProtectFunc("", func(_ http.ResponseWriter, r *http.Request) {
			d := FromContext(r.Context())
			expect(t, "acme 1", d.Identity.Client, len(d.Statuses))
		})
		expect(t, want, get(changed(toAdmin, handler)), m.fields("settle", "ticket"))
		expect(t, "[/ /admin] [<nil> A]", m.fields("authorize", "path"), m.fields("authorize", "counted"))
	}
}

func TestFurtherClonesCountByThemselves(t *testing.T) {
	m := newMock(t, script{"authorize": {ok(billed)}})
	protect := m.client().ProtectFunc
	item := changed(toAdmin, protect("api", idle))
	get(protect("api", func(w http.ResponseWriter, r *http.Request) { item(w, r); item(w, r) }))
	expect(t, "[<nil> A <nil>]", m.fields("authorize", "counted"))
}

func TestUnnamedRouteGetsMountedPath(t *testing.T) {
	for route, want := range map[string]string{"api": "[<nil>]", "": "[<nil> /a%2Fb?c]"} {
		m := newMock(t, script{"authorize": {ok(billed)}})
		protect := m.client().Protect(route)
		mount := protect(http.StripPrefix("/en", protect(http.HandlerFunc(idle))))
		mount.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("GET", "/en/a%2Fb?c", nil))
		expect(t, want, m.fields("authorize", "other_path"))
	}
}

func TestKeepPostponesEverySettlement(t *testing.T) {
	m := newMock(t, script{"authorize": {ok(held)}})
	reports := make(chan error, 1)
	client := m.client(WithOnError(func(err error) {
		if _, isCoded := err.(*Error); isCoded {
			reports <- err
		}
	}))
	var d *Decision
	var done func()
	get(client.Protect("a")(client.ProtectFunc("b", func(_ http.ResponseWriter, r *http.Request) {
		d = FromContext(r.Context())
		done = d.Keep()
	})))
	d.SetUsage(Usage{Input: 1})
	expect(t, "[] 0", m.all("settle"), len(reports))
	done()
	done()
	d.SetUsage(Usage{Input: 2})
	expect(t, "[map[input:1] map[input:1]] late_report", m.fields("settle", "usage"), (<-reports).(*Error).Code)
	new(Decision).Keep()()
}

func TestOtherRouteInTimeoutHandlerKeepsOuterHold(t *testing.T) {
	m, release := newMock(t, script{"authorize": {ok(held), ok(uncounted)}}), make(chan struct{})
	client := m.client()
	ctx, leave := context.WithCancel(background)
	inner := client.ProtectFunc("b", func(w http.ResponseWriter, r *http.Request) { leave(); <-release; use42(w, r) })
	r := httptest.NewRequest("GET", "/", nil).WithContext(ctx)
	client.Protect("a")(http.TimeoutHandler(inner, patience, "")).ServeHTTP(httptest.NewRecorder(), r)
	expect(t, "[]", m.all("settle"))
	close(release)
	expect(t, "map[input:42]", m.call("settle", 0)["usage"])
}

func TestHandlerHiddenByTimeoutIsReported(t *testing.T) {
	var reported error
	release := make(chan struct{})
	defer close(release)
	client := newMock(t, script{"authorize": {ok(held)}}).client(WithOnError(func(err error) { reported = err }))
	client.renewInterval = patience
	slow := http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-release })
	get(client.Protect("api")(http.TimeoutHandler(slow, 0, "")))
	expect(t, "true", reported == errHiddenHandler)
}

func TestMiddlewareDecisionPrintsNoSecrets(t *testing.T) {
	r := httptest.NewRequest("GET", "/?key="+apiKey, nil)
	r.Header.Set("X-Api-Key", apiKey)
	client := newMock(t, script{"authorize": {ok(held)}}).client()
	client.ProtectFunc("api", func(_ http.ResponseWriter, r *http.Request) {
		text := fmt.Sprintf("%+v %#[1]v %[1]s", any(FromContext(r.Context())))
		expect(t, "false", strings.Contains(text, "0123456789"))
	}).ServeHTTP(httptest.NewRecorder(), r)
}
