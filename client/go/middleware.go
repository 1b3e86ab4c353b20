package tollgate

import (
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
)

// Protect returns middleware that applies a route of tollgate.yaml. If route is empty, the
// request's method, host and path select it.
//
// An allowed request reaches the handler with its decision in [FromContext], and its response gets
// the rate-limit headers. Any other request gets Tollgate's denial, or 503. Slots stay taken until
// the handler returns and any connection that it hijacked is closed.
func (c *Client) Protect(route string, options ...ProtectOption) func(http.Handler) http.Handler {
	return func(next http.Handler) http.Handler {
		m := &middleware{client: c, route: route, next: next}
		m.reject = func(w http.ResponseWriter, _ *http.Request, d *Decision) { d.Response.Send(w) }
		for _, option := range options {
			option(m)
		}
		return m
	}
}

// ProtectFunc is [Client.Protect] for one handler function.
func (c *Client) ProtectFunc(route string, next http.HandlerFunc, options ...ProtectOption) http.Handler {
	return c.Protect(route, options...)(next)
}

// A ProtectOption configures [Client.Protect].
type ProtectOption func(*middleware)

// WithClientIP replaces RemoteAddr as the client's address. Read only a header that your proxy
// overwrites, because clients can forge any other.
func WithClientIP(address func(*http.Request) string) ProtectOption {
	return func(m *middleware) { m.clientIP = address }
}

// WithValues supplies values that only the service knows, by "context:NAME" or "body:/POINTER".
func WithValues(values func(*http.Request) map[string]string) ProtectOption {
	return func(m *middleware) { m.values = values }
}

// WithClaims adds a token's claims to the [Identity].
func WithClaims() ProtectOption { return func(m *middleware) { m.includeClaims = true } }

// WithOnReject replaces the response to a request that is denied or unavailable. The default calls
// [Response.Send].
func WithOnReject(respond func(http.ResponseWriter, *http.Request, *Decision)) ProtectOption {
	return func(m *middleware) { m.reject = respond }
}

type middleware struct {
	client        *Client
	route         string
	next          http.Handler
	clientIP      func(*http.Request) string
	values        func(*http.Request) map[string]string
	reject        func(http.ResponseWriter, *http.Request, *Decision)
	includeClaims bool
}

func (m *middleware) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	ctx := r.Context()
	request := m.describe(r)
	caller := callerOf(request)
	m.client.endings.wait(caller)
	decision, err := m.client.admit(ctx, request)
	if !decision.Allowed() {
		if err != nil && !hasLeft(ctx) {
			m.client.nodes.onError(err)
		}
		m.reject(w, r, decision)
		return
	}
	decision.Response.SetHeaders(w)
	r = r.WithContext(NewContext(ctx, decision))
	if decision.hold == nil {
		m.next.ServeHTTP(w, r)
		return
	}
	writer := &responseWriter{ResponseWriter: w, client: m.client, request: r, caller: caller}
	returned := false
	// Without recover, a panic keeps its stack trace.
	defer func() { writer.finish(decision.hold, returned) }()
	m.next.ServeHTTP(writer, r)
	returned = true
}

func (m *middleware) describe(r *http.Request) Request {
	request := NewRequest(m.route, r)
	request.IncludeClaims = m.includeClaims
	if m.values != nil {
		request.Values = m.values(r)
	}
	if m.clientIP != nil {
		request.IP = m.clientIP(r)
	} else if !warnedOfProxy.Load() && isFromProxy(r) && !warnedOfProxy.Swap(true) {
		slog.Warn("tollgate: a request has X-Forwarded-For or Forwarded, but limits by IP count "+
			"the proxy's address; pass WithClientIP to Protect", "address", r.RemoteAddr)
	}
	return request
}

var warnedOfProxy atomic.Bool

// isFromProxy is false if earlier middleware has moved a forwarded address into RemoteAddr.
func isFromProxy(r *http.Request) bool {
	forwarded := strings.Join(r.Header["X-Forwarded-For"], ",") + r.Header.Get("Forwarded")
	if forwarded == "" {
		return false
	}
	ip := parseIP(r.RemoteAddr)
	isLocal := !ip.IsValid() || ip.IsLoopback() || ip.IsPrivate()
	return isLocal && !strings.Contains(forwarded, ip.String())
}
