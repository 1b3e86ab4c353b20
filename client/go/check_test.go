package tollgate

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
)

var daily = Check{Limits: []Limit{{Name: "daily"}}, Hits: 5, FailOpen: true}

func TestRetriedCheckKeepsItsKey(t *testing.T) {
	m := newMock(t, script{"check": {reject(429, "address_full"), respond(429, `{"verdict":"denied",
		"retry_after_seconds":1.5,"statuses":[{"remaining":4294967295,"remaining_64":5000000000,
		"limit":{"limit":4294967295,"limit_64":6000000000}}]}`)}})
	r := must(m.client().Check(background, daily))
	expect(t, "denied false 1.5 5000000000", r.Outcome, r.Proceed, r.RetryAfterSeconds, r.Statuses[0].Remaining)
	expect(t, "6000000000", r.Statuses[0].Limit)
	expect(t, "map[content-type:application/json ratelimit:r=1]", r.Response.Headers)
	expect(t, m.call("check", 0)["idempotency_key"].(string), m.call("check", 1)["idempotency_key"])
}

func TestOnlyOutagesFailOpen(t *testing.T) {
	m := newMock(t, script{"check": {reject(404, "unknown_limit")}})
	r, err := m.client(refusing(new(atomic.Int32))).Check(background, daily)
	expect(t, "unavailable true <nil>", r.Outcome, r.Proceed, err)

	r, err = m.client().Check(background, daily)
	expect(t, "false unknown_limit 1", r.Proceed, err.(*Error).Code, len(m.all("check")))

	ctx, cancel := context.WithTimeout(background, 0)
	defer cancel()
	r, err = m.client().Check(ctx, daily)
	expect(t, "false true", r.Proceed, errors.Is(err, context.DeadlineExceeded))
}

func TestReservationAlwaysEnds(t *testing.T) {
	for _, c := range []struct {
		call, hits string
		work       func(*Reservation) error
	}{
		{"commit", "5", func(*Reservation) error { return nil }},
		{"commit", "5", func(r *Reservation) error { r.SetCost(-1); return nil }},
		{"commit", "0", func(r *Reservation) error { r.SetCost(0); return nil }},
		{"commit", "2", func(r *Reservation) error { r.SetCost(2); panic("bug") }},
		{"cancel", "<nil>", func(*Reservation) error { return io.EOF }},
		{"cancel", "<nil>", func(*Reservation) error { panic("bug") }},
	} {
		m := newMock(t, script{"reserve": {ok(`{"decision":{"verdict":"allowed"},"reservation":"r"}`)}})
		func() {
			defer func() { _ = recover() }()
			ctx, cancel := context.WithCancel(background)
			m.client().Reserve(ctx, daily, func(_ context.Context, r *Reservation) error {
				cancel()
				m.call("extend", 0)
				return c.work(r)
			})
		}()
		expect(t, c.hits+" 1", m.call(c.call, 0)["hits"], len(m.all("commit"))+len(m.all("cancel")))
	}
}

func TestHugeCallIsRefusedLocally(t *testing.T) {
	m := newMock(t, nil)
	limits := []Limit{{Name: "daily", Values: map[string]string{"user": strings.Repeat("x", 1<<20)}}}
	r, err := m.client().Check(background, Check{Limits: limits, FailOpen: true})
	expect(t, "false bad_request []", r.Proceed, err.(*Error).Code, m.all("check"))
}

func TestReservationCancelledInFlightIsFreed(t *testing.T) {
	ctx, cancel := context.WithCancel(background)
	returned := make(chan struct{})
	m := newMock(t, script{"reserve": {func(w http.ResponseWriter, r *http.Request) {
		cancel()
		<-returned
		ok(`{"decision":{"verdict":"allowed"},"reservation":"r"}`)(w, r)
	}}})
	r, err := m.client().Reserve(ctx, daily, nil)
	close(returned)
	expect(t, "false context canceled r", r.Proceed, err, m.call("cancel", 0)["reservation"])
}

func TestDoubtfulCheckIsAbandonedUnlessItProceeds(t *testing.T) {
	for verdict, want := range map[string]string{"allowed": "<nil> []", "denied": "<nil> [[1]]"} {
		m := newMock(t, script{"check": {reject(503, "timeout"), ok(`{"verdict":"` + verdict + `"}`)}})
		client := m.client()
		must(client.Check(background, daily))
		expect(t, want, client.Close(), m.fields("abandon", "sequences"))
		expect(t, "call:"+client.session.id.Reveal()+":1:1", m.call("check", 1)["idempotency_key"])
	}
}

func TestCancelledCheckIsAbandoned(t *testing.T) {
	ctx, cancel := context.WithCancel(background)
	m := newMock(t, script{"check": {func(w http.ResponseWriter, r *http.Request) { cancel(); stall(w, r) }}})
	r, _ := m.client().Check(ctx, daily)
	expect(t, "false [1]", r.Proceed, m.call("abandon", 0)["sequences"])
}
