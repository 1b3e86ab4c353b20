package tollgate

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

func TestOnlyWellFormedVerdictAllows(t *testing.T) {
	for _, response := range []http.HandlerFunc{
		ok(""), ok("{}"), ok("null"), ok("<html>"), ok(`{"verdict":"allowed"}`),
		ok(strings.Replace(allowed, "allowed", "maybe", 1)), ok(allowed + strings.Repeat(" ", 1<<20)),
		respond(403, "<html>"), respond(500, allowed), respond(307, allowed),
	} {
		m := newMock(t, script{"authorize": {response, ok(denied)}, "elsewhere": {ok(allowed)}})
		d, err := m.client().Authorize(background, Request{})
		expect(t, "denied <nil> [1]", d.Outcome, err, m.call("abandon", 0)["sequences"])
	}
}

func TestFrozenNodeIsLeftBehind(t *testing.T) {
	frozen := newMock(t, script{"authorize": {stall}})
	m := newMock(t, script{"authorize": {ok(allowed)}})
	client := m.client(WithEndpoints(frozen.URL, m.URL), WithTimeout(4*time.Second))
	for range 2 {
		expect(t, "acme", must(client.Authorize(background, Request{})).Identity.Client)
	}
	expect(t, "1 true 2", m.attempt(0)["sequence"], m.attempt(0)["is_retry"], m.attempt(1)["oldest"])
	expect(t, "<nil> 1 []", client.Close(), len(frozen.all("authorize")), m.all("abandon"))
}

// refusing returns a transport that cannot connect. Another test could reuse a closed port.
func refusing(dials *atomic.Int32) Option {
	return WithTransport(&http.Transport{
		DialContext: func(context.Context, string, string) (net.Conn, error) {
			dials.Add(1)
			return nil, &net.OpError{Op: "dial", Err: errors.New("refused")}
		},
	})
}

func TestRefusedConnectionsEndCallEarly(t *testing.T) {
	var dials atomic.Int32
	var reported error
	client := newMock(t, nil).client(refusing(&dials), WithOnError(func(err error) { reported = err }))
	d := must(client.Authorize(background, Request{}))
	expect(t, "unavailable 503 true", d.Outcome, d.Response.Status, errors.Is(reported, ErrUnavailable))
	expect(t, "<nil> 2", client.Close(), dials.Load())
	_, err := client.Authorize(background, Request{})
	expect(t, "true", errors.Is(err, ErrClosed))
}

func TestDeadlineCoversSlowBody(t *testing.T) {
	client := newMock(t, script{"authorize": {stall}}).client(WithTimeout(30 * time.Millisecond))
	d := must(client.Authorize(background, Request{}))
	expect(t, "unavailable true", d.Outcome, errors.Is(d.Cause, context.DeadlineExceeded))
}

func TestCancelledCallStaysOldestUntilAbandoned(t *testing.T) {
	ctx, cancel := context.WithCancel(background)
	leave := func(w http.ResponseWriter, r *http.Request) { cancel(); stall(w, r) }
	m := newMock(t, script{"authorize": {leave, ok(allowed)}, "abandon": {stall}})
	client := m.client()
	_, err := client.Authorize(ctx, Request{})
	must(client.Authorize(background, Request{}))
	expect(t, "context canceled [1] 1", err, m.call("abandon", 0)["sequences"], m.attempt(1)["oldest"])
}

func TestDoubtIsAbandonedUnlessAllowed(t *testing.T) {
	doubt := ok(`{"verdict":"unavailable","retryable":true,"in_doubt":true,"response":{"status":503}}`)
	for last, want := range map[string]string{allowed: "<nil> 0 true", denied: "<nil> 1 true"} {
		m := newMock(t, script{"authorize": {doubt, ok(last)}})
		client := m.client()
		must(client.Authorize(background, Request{}))
		expect(t, want, client.Close(), len(m.all("abandon")), m.attempt(1)["is_retry"])
	}
}

func TestCloseDeliversFailedSettlement(t *testing.T) {
	for status, want := range map[int]string{401: "<nil> 2", 400: "<nil> 1"} {
		m := newMock(t, script{"authorize": {ok(held)}, "settle": {reject(status, "code"), ok("{}")}})
		client := m.client()
		must(client.Guard(background, Request{}, func(context.Context, *Decision) error { return nil }))
		expect(t, want, client.Close(), len(m.all("settle")))
	}
}

func TestFullQueueReportsOverflow(t *testing.T) {
	var reports atomic.Int32
	client := newMock(t, script{"abandon": {stall}}).client(WithOnError(func(error) { reports.Add(1) }))
	for range queuedMax + 3 {
		client.endCall(client.session.begin().Sequence, true)
	}
	expect(t, "3 true", reports.Load(), errors.Is(client.Close(), ErrUnavailable))
}

func TestHoldsAreRenewedInBatches(t *testing.T) {
	m := newMock(t, nil)
	client := m.client()
	for i := range batchMax {
		client.holds.Store(&hold{id: fmt.Sprint(i)}, nil)
	}
	client.keep(&hold{id: "last"})
	size := len(m.call("renew", 0)["holds"].([]any))
	expect(t, "true", size == batchMax || size == 1)
}

func TestLeavingQueueSettlesAsNotStarted(t *testing.T) {
	ctx, cancel := context.WithCancel(background)
	m := newMock(t, script{
		"authorize": {ok("{" + heldFields + `,"delay_seconds":600}`)},
		"renew":     {func(http.ResponseWriter, *http.Request) { cancel() }},
	})
	d, err := m.client().Guard(ctx, Request{}, nil)
	expect(t, "false context canceled not_started", d.Allowed(), err, m.call("settle", 0)["end"])
}

func TestSecretsAreNeverPrinted(t *testing.T) {
	echo := respond(400, `{"error":"bad_request","message":"`+token+" "+apiKey+`"}`)
	client := newMock(t, script{"authorize": {echo, ok(held)}}).client()
	request := Request{Path: "/?key=" + apiKey, Header: http.Header{"X-Api-Key": {apiKey}}}
	_, rejection := client.Authorize(background, request)
	_, invalid := New(WithEndpoints("http://user:" + token + "@127.0.0.1"))
	d := must(client.Guard(background, request, func(context.Context, *Decision) error { return nil }))
	var text strings.Builder
	for _, value := range []any{client, request, rejection, invalid, d, IssuedKey{Secret: newSecret(apiKey)}} {
		fmt.Fprintf(&text, "%v %+v %#v %s", value, value, value, value)
		slog.New(slog.NewJSONHandler(&text, nil)).Info("", "value", value)
	}
	for _, secret := range []string{token, apiKey, ticket, client.session.id.Reveal()} {
		expect(t, "false", strings.Contains(text.String(), secret))
	}
}

func TestInvalidSettingsAreRejected(t *testing.T) {
	for _, option := range []Option{
		WithEndpoints(), WithEndpoints("localhost:8080"), WithTimeout(0), WithToken("a\nb"),
	} {
		_, err := New(option)
		expect(t, "true", err != nil)
	}
}

func TestAbandonsAreBatched(t *testing.T) {
	m := newMock(t, nil)
	client := m.client()
	client.turn <- struct{}{}
	for range batchMax + 1 {
		client.endCall(client.session.begin().Sequence, true)
	}
	<-client.turn
	expect(t, "<nil> 2 66", client.Close(), len(m.all("abandon")), client.session.begin().Oldest)
}

func TestCloseSettlesRunningRequest(t *testing.T) {
	m := newMock(t, script{"authorize": {ok(held)}})
	client := m.client()
	must(client.Guard(background, Request{}, func(context.Context, *Decision) error { return client.Close() }))
	expect(t, "1 cancelled", len(m.all("settle")), m.call("settle", 0)["end"])
}

func TestCloseAbandonsCallInFlight(t *testing.T) {
	var client *Client
	m := newMock(t, script{"authorize": {func(w http.ResponseWriter, r *http.Request) {
		go client.Close()
		eventually(t, client.closed.Load)
		ok(allowed)(w, r)
	}}})
	client = m.client()
	d, err := client.Authorize(background, Request{})
	expect(t, "false true [1]", d.Allowed(), err == ErrClosed, m.call("abandon", 0)["sequences"])
}

func TestReportsMergeAndNeverFailSettlement(t *testing.T) {
	for want, reports := range map[string][]Usage{
		"map[input:42 output:8]": {{Input: 42, Output: 1}, {Output: 8}},
		"map[]":                  {{}},
		"<nil>":                  {{Input: -5}},
	} {
		m := newMock(t, script{"authorize": {ok(held)}})
		must(m.client().Guard(background, Request{}, func(_ context.Context, d *Decision) error {
			d.SetValue("body:/N", strings.Repeat("x", bodyBytesMax))
			for _, usage := range reports {
				d.SetUsage(usage)
			}
			return nil
		}))
		expect(t, want, m.call("settle", 0)["usage"])
	}
}
