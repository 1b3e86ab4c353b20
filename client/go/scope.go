package tollgate

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
)

// A scope is one run of Protect or Guard. The scopes of nested middleware on one request form a
// tree, in which each outlasts those inside it.
type scope struct {
	client   *Client
	ctx      context.Context
	outer    *scope
	visit    *visit // nil in Guard
	decision *Decision
	hold     hold
	isKept   atomic.Bool // Keep or an inner scope has shown how long the work runs

	isLaterSibling bool // the outer scope has passed a request on before

	mu       *sync.Mutex // shared by the tree, for the fields below
	inner    []*scope
	users    int // the handler, inner scopes, hijacked connections and callers of Keep
	report   report
	refusal  Response        // the latest of an inner scope
	blocking []*bufferedBody // see interruptAtEnd
	started  bool
	served   bool // the response is a success, or the handler has reported usage
	settled  bool
}

// newScope ignores an outer scope that has ended. The caller must leave the new one.
func (c *Client) newScope(ctx context.Context, outer *scope) *scope {
	s := &scope{client: c, ctx: ctx, mu: new(sync.Mutex), users: 1}
	s.report = report{End: "cancelled", Values: map[string]string{}} // in case Close comes first
	if outer != nil {
		outer.mu.Lock()
		defer outer.mu.Unlock()
		if outer.users > 0 {
			outer.users++
			outer.isKept.Store(true)
			s.isLaterSibling = outer.inner != nil
			outer.inner = append(outer.inner, s)
			s.outer, s.mu = outer, outer.mu
		}
	}
	return s
}

// each locks the tree, and visits s and the scopes around it.
func (s *scope) each(visit func(*scope)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for ; s != nil; s = s.outer {
		visit(s)
	}
}

// start lets the handler run, unless its client has left or Close may have refunded the request.
func (s *scope) start() (*Decision, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	err := s.ctx.Err()
	for around := s; around != nil; around = around.outer {
		if around.client.closed.Load() {
			err = cmp.Or(err, ErrClosed)
		}
	}
	if err != nil {
		return unavailable(err), err
	}
	s.started = true
	return s.decision, nil
}

// respond notes the response's status. A refusal of a gRPC call has 200.
func (s *scope) respond(status int, header http.Header) {
	s.mu.Lock()
	defer s.mu.Unlock()
	isRefusal := status == s.refusal.Status && header.Get("Grpc-Status") == s.refusal.Headers["grpc-status"]
	s.served = s.served || status < http.StatusBadRequest && !isRefusal
}

// hasWorked reports whether the handler did more than pass the request to scopes that never started.
func (s *scope) hasWorked() bool {
	return s.started && (s.inner == nil || s.served || slices.ContainsFunc(s.inner, (*scope).hasWorked))
}

// leave settles the scope after its last user.
func (s *scope) leave() {
	if s == nil {
		return
	}
	s.mu.Lock()
	s.users--
	isLast := s.users == 0
	s.mu.Unlock()
	if isLast {
		s.client.release(s.ctx, &s.hold)
		s.outer.leave()
	}
}

// Keep postpones the settlement until done is called, for work that outlasts the response. Until
// then the request holds its slots and accepts usage. Call Keep before the response ends.
func (d *Decision) Keep() (done func()) {
	var kept *scope
	d.edit(func(s *scope) {
		if kept == nil && s.users > 0 {
			kept = s
			s.users++
			s.isKept.Store(true)
		}
	})
	return sync.OnceFunc(kept.leave)
}
