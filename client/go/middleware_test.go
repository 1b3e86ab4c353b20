package tollgate

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"testing/iotest"
	"time"
)

func serveHeld(t *testing.T, handler http.HandlerFunc) (*mock, string) {
	m := newMock(t, script{"authorize": {ok(held)}})
	app := httptest.NewServer(m.client().ProtectFunc("api", handler))
	t.Cleanup(app.Close)
	return m, app.URL
}

func TestRequestIsSentAsReceived(t *testing.T) {
	for _, target := range []string{"/v1/a%2Fb?q=%20", "http://example.com/v1/a%2Fb?q=%20"} {
		m := newMock(t, script{"authorize": {ok(denied)}})
		r, w := httptest.NewRequest("GET", target, nil), httptest.NewRecorder()
		r.Header = http.Header{"Cookie": {"a", "b"}, "X-Forwarded-For": {"10.0.0.1", "\xff"}}
		http.StripPrefix("/v1", m.client().Protect("")(nil)).ServeHTTP(w, r)
		sent := m.call("authorize", 0)
		expect(t, "<nil> /v1/a%2Fb?q=%20 192.0.2.1", sent["route"], sent["path"], sent["ip"])
		expect(t, "map[cookie:a; b x-forwarded-for:10.0.0.1, \ufffd]", sent["headers"])
		expect(t, "429 7 no", w.Code, w.Header().Get("Retry-After"), w.Body)
	}
}

func TestBadTokenGives503(t *testing.T) {
	m := newMock(t, script{"authorize": {reject(401, "unauthenticated")}})
	var reported error
	client, w := m.client(WithOnError(func(err error) { reported = err })), httptest.NewRecorder()
	client.Protect("api")(nil).ServeHTTP(w, httptest.NewRequest("GET", "/", nil))
	expect(t, "503 unauthenticated <nil> []", w.Code, reported.(*Error).Code, client.Close(), m.all("abandon"))
}

func TestSettlementPrecedesEndOfResponse(t *testing.T) {
	m, url := serveHeld(t, func(w http.ResponseWriter, r *http.Request) {
		FromContext(r.Context()).SetUsage(Usage{Input: 3, Output: -1})
		FromContext(r.Context()).SetValue("body:/N", "4")
		w.WriteHeader(http.StatusEarlyHints)
		w.Header().Set("X-Cost", "5")
		w.WriteHeader(http.StatusCreated)
		controller := http.NewResponseController(w)
		expect(t, "<nil> <nil>", controller.SetWriteDeadline(time.Time{}), controller.Flush())
		w.Header().Set(http.TrailerPrefix+"X-Late", "6")
	})
	response := must(http.Get(url))
	must(io.ReadAll(response.Body))
	expect(t, "4", response.Header.Get("X-RateLimit-Remaining"))
	expect(t, "[map[end:complete status:201 ticket:"+ticket+" usage:map[input:3] "+
		"values:map[body:/N:4 header:x-cost:5 trailer:x-late:6]]]", m.all("settle"))
}

func TestPanicSettlesAsFailed(t *testing.T) {
	for output, want := range map[string]string{"": "true failed <nil>", "text": "true failed 200"} {
		m, url := serveHeld(t, func(w http.ResponseWriter, _ *http.Request) {
			io.WriteString(w, output)
			panic(http.ErrAbortHandler)
		})
		_, err := http.Get(url)
		expect(t, want, err != nil, m.call("settle", 0)["end"], m.call("settle", 0)["status"])
	}
}

func TestSlotOutlastsDepartedClient(t *testing.T) {
	release := make(chan struct{})
	m, url := serveHeld(t, func(w http.ResponseWriter, r *http.Request) { stall(w, r); <-release })
	must(http.Get(url)).Body.Close()
	expect(t, "[h] []", m.call("renew", 2)["holds"], m.all("settle"))
	close(release)
	expect(t, "cancelled 200", m.call("settle", 0)["end"], m.call("settle", 0)["status"])
}

func TestHijackedConnectionKeepsItsSlot(t *testing.T) {
	conns := make(chan net.Conn, 1)
	m, url := serveHeld(t, func(w http.ResponseWriter, _ *http.Request) {
		conn, _, _ := w.(http.Hijacker).Hijack()
		io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: x\r\n\r\n")
		conns <- conn
	})
	defer must(http.Get(url)).Body.Close()
	expect(t, "[h] []", m.call("renew", 2)["holds"], m.all("settle"))
	(<-conns).Close()
	expect(t, "complete 101", m.call("settle", 0)["end"], m.call("settle", 0)["status"])
}

func TestLeavingAfterWholeBodyIsComplete(t *testing.T) {
	m := newMock(t, script{"authorize": {ok(held)}})
	client := m.client()
	ctx, leave := context.WithCancel(background)
	r := httptest.NewRequest("GET", "/", nil).WithContext(ctx)
	nextWouldWait := func() bool {
		_, found := client.endings.Load(callerOf(NewRequest("api", r)))
		return found
	}
	client.ProtectFunc("api", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", "2")
		for _, want := range []string{"false", "true"} {
			io.WriteString(w, "x")
			expect(t, want, nextWouldWait())
		}
		leave()
	}).ServeHTTP(httptest.NewRecorder(), r)
	expect(t, "complete false", m.call("settle", 0)["end"], nextWouldWait())
}

func get(handler http.Handler) int {
	w := httptest.NewRecorder()
	handler.ServeHTTP(w, httptest.NewRequest("GET", "/", nil))
	return w.Code
}

func use42(_ http.ResponseWriter, r *http.Request) {
	FromContext(r.Context()).SetUsage(Usage{Input: 42})
}

func TestNestedRoutesCountOnceAndShareUsage(t *testing.T) {
	m := newMock(t, script{"authorize": {ok(held)}})
	client := m.client()
	get(client.Protect("api")(client.Protect("other")(client.ProtectFunc("api", use42))))
	expect(t, "2 map[input:42] map[input:42]",
		len(m.all("authorize")), m.call("settle", 0)["usage"], m.call("settle", 1)["usage"])
}

func TestSubrequestGetsItsOwnDecision(t *testing.T) {
	client := newMock(t, script{"authorize": {ok(allowed), ok(denied)}}).client()
	expect(t, "429", get(client.ProtectFunc("", func(w http.ResponseWriter, r *http.Request) {
		client.Protect("")(nil).ServeHTTP(w, httptest.NewRequest("GET", "/admin", nil).WithContext(r.Context()))
	})))
}

func TestOtherCredentialGetsItsOwnDecision(t *testing.T) {
	client := newMock(t, script{"authorize": {ok(allowed), ok(denied)}}).client()
	expect(t, "429", get(client.ProtectFunc("api", func(w http.ResponseWriter, r *http.Request) {
		r.Header.Set("X-Api-Key", "other")
		client.Protect("api")(nil).ServeHTTP(w, r)
	})))
}

func TestUploadsLeaveNoFiles(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	files := func() int { all, _ := os.ReadDir(os.TempDir()); return len(all) }
	form := "--b\r\nContent-Disposition: form-data; name=f; filename=f\r\n\r\ndata\r\n--b--"
	r := httptest.NewRequest("POST", "/", strings.NewReader(form))
	r.Header.Set("Content-Type", "multipart/form-data; boundary=b")
	client := newMock(t, script{"authorize": {ok(allowed)}}).client()
	client.ProtectFunc("api", func(_ http.ResponseWriter, r *http.Request) {
		expect(t, "<nil> 1", r.ParseMultipartForm(1), files())
	}).ServeHTTP(httptest.NewRecorder(), r)
	expect(t, "0", files())
}

func TestTimedOutHandlerKeepsSlotAndCosts503(t *testing.T) {
	for _, isNested := range []bool{false, true} {
		m, release := newMock(t, script{"authorize": {ok(held)}}), make(chan struct{})
		client := m.client()
		handler := http.TimeoutHandler(client.ProtectFunc("api", func(w http.ResponseWriter, r *http.Request) {
			io.WriteString(w, "discarded")
			<-release
			use42(w, r)
		}), time.Second, "")
		if isNested {
			handler = client.Protect("api")(handler)
		}
		expect(t, "503 []", get(handler), m.all("settle"))
		close(release)
		expect(t, "503 map[input:42]", m.call("settle", 0)["status"], m.call("settle", 0)["usage"])
	}
}

func TestPostThatLeavesQueueIsNotStarted(t *testing.T) {
	for _, length := range []int64{200_000, -1} {
		m := newMock(t, script{"authorize": {ok("{" + heldFields + `,"delay_seconds":600}`)}})
		app := httptest.NewServer(m.client().Protect("api")(nil))
		r := must(http.NewRequest("POST", app.URL, bytes.NewReader(make([]byte, 200_000))))
		r.ContentLength = length
		conn := must(net.Dial("tcp", r.Host))
		expect(t, "<nil> <nil> not_started", r.Write(conn), conn.Close(), m.call("settle", 0)["end"])
		app.Close()
	}
}

func TestQueuedBodyKeepsItsBytesAndError(t *testing.T) {
	for _, text := range []string{"short", strings.Repeat("long.", bodyBytesMax)} {
		source, sink := io.Pipe()
		r := httptest.NewRequest("POST", "/", io.MultiReader(source, iotest.ErrReader(io.ErrUnexpectedEOF)))
		stop := readAhead(httptest.NewRecorder(), r)
		split := min(len(text), bodyBytesMax)
		io.WriteString(sink, text[:split])
		stop()
		go func() { io.WriteString(sink, text[split:]); sink.Close() }()
		data, err := io.ReadAll(r.Body)
		expect(t, "true unexpected EOF", string(data) == text, err)
	}
}

func TestPausedUploadGetsItsResponse(t *testing.T) {
	refuse := func(w http.ResponseWriter, r *http.Request) {
		defer r.Body.Close()
		io.ReadFull(r.Body, make([]byte, 5))
		w.WriteHeader(http.StatusRequestEntityTooLarge)
	}
	for _, expectation := range []string{"", "Expect: 100-continue\r\n"} {
		for answer, status := range map[string]string{denied: "429", held: "413"} {
			slowly := func(w http.ResponseWriter, r *http.Request) {
				time.Sleep(3 * readAheadAfter)
				ok(answer)(w, r)
			}
			app := httptest.NewServer(newMock(t, script{"authorize": {slowly}}).client().ProtectFunc("api", refuse))
			conn := must(net.Dial("tcp", app.Listener.Addr().String()))
			conn.SetDeadline(time.Now().Add(patience))
			io.WriteString(conn, "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 50000000\r\n"+expectation+"\r\nstart")
			responses := bufio.NewReader(conn)
			response := must(http.ReadResponse(responses, nil))
			if response.StatusCode == http.StatusContinue {
				response = must(http.ReadResponse(responses, nil))
			}
			expect(t, status, response.StatusCode)
			conn.Close()
			app.Close()
		}
	}
}

func TestListsKeepEarlierItems(t *testing.T) {
	w := httptest.NewRecorder()
	for _, name := range []string{"RateLimit", "Vary", "Retry-After"} {
		w.Header().Set(name, "earlier")
	}
	response := Response{Headers: map[string]string{"ratelimit": "own", "vary": "own", "retry-after": "7"}}
	response.SetHeaders(w)
	response.SetHeaders(w)
	expect(t, "map[Ratelimit:[earlier own] Retry-After:[7] Vary:[earlier own]]", w.Header())
}

func TestDenialKeepsNonASCIIHeader(t *testing.T) {
	m, w := newMock(t, script{"authorize": {ok(strings.Replace(denied, "7", "é€", 1))}}), httptest.NewRecorder()
	m.client().Protect("api")(nil).ServeHTTP(w, httptest.NewRequest("GET", "/", nil))
	expect(t, "é€", w.Header().Get("Retry-After"))
}

func TestDenialDropsStaleLength(t *testing.T) {
	w := httptest.NewRecorder()
	w.Header().Set("Content-Length", "1")
	unavailableResponse().Send(w)
	expect(t, "[]", w.Header()["Content-Length"])
}

func TestCloseNotifierKeepsWorking(t *testing.T) {
	m, url := serveHeld(t, func(w http.ResponseWriter, _ *http.Request) {
		w.(http.Flusher).Flush()
		<-w.(http.CloseNotifier).CloseNotify()
	})
	must(http.Get(url)).Body.Close()
	expect(t, "cancelled", m.call("settle", 0)["end"])
}
