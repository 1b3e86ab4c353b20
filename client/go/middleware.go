package tollgate

import (
	"context"
	"errors"
	"hash/maphash"
	"log/slog"
	"maps"
	"net/http"
	"net/netip"
	"reflect"
	"strings"
	"sync/atomic"
)

// An Amend changes what the middleware tells Tollgate about r, such as the IP or the Values. Take
// the IP only from a header that your proxy overwrites, because clients can forge any other.
type Amend func(request *Request, r *http.Request)

// Protect returns middleware that applies a route of tollgate.yaml. If route is empty, the
// request's method, host and path select it.
//
// An allowed request reaches the handler with its decision in [FromContext], and its response gets
// the rate-limit headers. Any other request gets Tollgate's denial, or 503. Slots stay taken until
// the handler returns and any connection that it hijacked is closed; see also [Decision.Keep].
func (c *Client) Protect(route string, amends ...Amend) func(http.Handler) http.Handler {
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			request := NewRequest(route, r)
			v := visit{line: r.Method + " " + request.Path, peer: r.RemoteAddr}
			rewritten, isMounted := routedPath(request.Path, r.URL)
			for _, amend := range amends {
				amend(&request, r)
			}
			// Later middleware may change the maps.
			request.Header, request.Values = request.Header.Clone(), maps.Clone(request.Values)
			v.request = request
			if rewritten == "" || isMounted {
				c.serve(w, r, v, next)
				return
			}
			c.serve(w, r, v, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				v.request.Path, v.isRewritten = rewritten, true
				c.serve(w, r, v, next)
			}))
		})
	}
}

// ProtectFunc is [Client.Protect] for one handler function.
func (c *Client) ProtectFunc(route string, next http.HandlerFunc, amends ...Amend) http.Handler {
	return c.Protect(route, amends...)(next)
}

type scopeKey struct{}

func (c *Client) serve(w http.ResponseWriter, r *http.Request, v visit, next http.Handler) {
	ctx := r.Context()
	outer, _ := ctx.Value(scopeKey{}).(*scope)
	if outer != nil && outer.visit.line != v.line {
		outer = nil // a subrequest counts by itself
	}
	s := c.newScope(ctx, outer)
	s.visit = &v
	finish := s.leave
	defer s.interruptReads(w)
	// Without recover, a panic keeps its stack trace.
	defer func() { finish() }()
	stopReading := readAhead(w, r)
	decision, err := s.decide()
	if body := stopReading(); body != nil {
		s.interruptAtEnd(body)
	}
	if !decision.Allowed() {
		if err != nil && !hasLeft(ctx) {
			c.nodes.onError(err)
		}
		s.each(func(s *scope) { s.refusal = decision.Response })
		decision.Response.Send(w)
		return
	}
	decision.Response.SetHeaders(w)
	r = r.WithContext(context.WithValue(NewContext(ctx, decision), scopeKey{}, s))
	// net/http deletes the temporary files of uploads only for the original request.
	if r.MultipartForm == nil {
		defer func() {
			if r.MultipartForm != nil {
				r.MultipartForm.RemoveAll()
			}
		}()
	}
	if decision.ticket.Reveal() == "" {
		next.ServeHTTP(w, r)
		return
	}
	writer := &responseWriter{ResponseWriter: w, scope: s, request: r, caller: callerOf(v.request)}
	returned := false
	finish = func() { writer.finish(returned) }
	next.ServeHTTP(writer, r)
	returned = true
	if writer.status == http.StatusServiceUnavailable && reflect.TypeOf(next) == timeoutHandler &&
		decision.hold != nil && !s.isKept.Load() {
		c.nodes.onError(errHiddenHandler)
	}
}

var (
	timeoutHandler   = reflect.TypeOf(http.TimeoutHandler(nil, 0, ""))
	errHiddenHandler = errors.New("tollgate: a handler in http.TimeoutHandler may still run after its " +
		"settlement; put Protect inside the wrapper, or call Decision.Keep")
)

var seed = maphash.MakeSeed()

// callerOf guesses who sent a request, so that other callers need not wait for its settlement.
func callerOf(r Request) uint64 {
	return maphash.String(seed, plainIP(r.IP)+r.Header.Get("Authorization")+"\n"+r.Header.Get("X-Api-Key"))
}

var warnedOfProxy atomic.Bool

func warnOfProxy(r Request) {
	forwarded := strings.Join(r.Header["X-Forwarded-For"], ",") + r.Header.Get("Forwarded")
	if forwarded == "" || warnedOfProxy.Load() {
		return
	}
	ip, err := netip.ParseAddr(plainIP(r.IP))
	isLocal := err != nil || ip.IsLoopback() || ip.IsPrivate()
	if isLocal && !strings.Contains(forwarded, ip.String()) && !warnedOfProxy.Swap(true) {
		slog.Warn("tollgate: a request has X-Forwarded-For or Forwarded, but limits by IP count "+
			"the proxy's address; pass Protect a function that sets Request.IP", "address", r.IP)
	}
}
