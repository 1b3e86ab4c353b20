package tollgate

import (
	"bytes"
	"context"
	"hash/maphash"
	"io"
	"log/slog"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// An Amend changes what the middleware tells Tollgate about r, such as the IP or the Values. Take
// the IP only from a header that your proxy overwrites, because clients can forge any other.
type Amend func(request *Request, r *http.Request)

// Protect returns middleware that applies a route of tollgate.yaml. If route is empty, the
// request's method, host and path select it.
//
// An allowed request reaches the handler with its decision in [FromContext], and its response gets
// the rate-limit headers. Any other request gets Tollgate's denial, or 503. Slots stay taken until
// the handler returns and any connection that it hijacked is closed.
func (c *Client) Protect(route string, amends ...Amend) func(http.Handler) http.Handler {
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			request := NewRequest(route, r)
			for _, amend := range amends {
				amend(&request, r)
			}
			c.serve(w, r, request, next)
		})
	}
}

// ProtectFunc is [Client.Protect] for one handler function.
func (c *Client) ProtectFunc(route string, next http.HandlerFunc, amends ...Amend) http.Handler {
	return c.Protect(route, amends...)(next)
}

func (c *Client) serve(w http.ResponseWriter, r *http.Request, request Request, next http.Handler) {
	ctx, body := r.Context(), r.Body
	line := maphash.String(seed, request.Method+" "+request.Host+request.Path+" "+credentialsOf(request))
	asked := subject{c, line, request.Route}
	// A router and its handler may both apply a route, which must count once.
	for d := FromContext(ctx); d != nil; d = d.outer {
		if asked == d.subject || asked == (subject{d.subject.client, d.subject.line, d.Route}) {
			d.users.Add(1)
			defer d.leave()
			next.ServeHTTP(w, r)
			return
		}
	}
	warnOfProxy(request)
	caller := callerOf(request)
	if ending, ok := c.endings.Load(caller); ok {
		<-ending.(context.Context).Done()
	}
	decision, err := c.admit(ctx, request, func(delay time.Duration) { body = readAhead(r, delay) })
	if !decision.Allowed() {
		if err != nil && !hasLeft(ctx) {
			c.nodes.onError(err)
		}
		decision.Response.Send(w)
		return
	}
	decision.outer, decision.subject = FromContext(ctx), asked
	decision.users.Add(1)
	decision.Response.SetHeaders(w)
	r = r.WithContext(NewContext(ctx, decision))
	r.Body = body
	// net/http deletes the temporary files of uploads only for the original request.
	if r.MultipartForm == nil {
		defer func() {
			if r.MultipartForm != nil {
				r.MultipartForm.RemoveAll()
			}
		}()
	}
	if decision.hold == nil {
		next.ServeHTTP(w, r)
		return
	}
	writer := &responseWriter{ResponseWriter: w, client: c, decision: decision, request: r, caller: caller}
	returned := false
	// Without recover, a panic keeps its stack trace.
	defer func() { writer.finish(returned) }()
	next.ServeHTTP(writer, r)
	returned = true
}

// A subject is what the middleware has asked about. A subrequest has its parent's context, but
// another line or credential.
type subject struct {
	client *Client
	line   uint64 // hashed, with the credentials
	route  string
}

var seed = maphash.MakeSeed()

// callerOf guesses who sent a request, so that other callers need not wait for its settlement.
func callerOf(r Request) uint64 {
	return maphash.String(seed, plainIP(r.IP)+credentialsOf(r))
}

func credentialsOf(r Request) string {
	return r.Header.Get("Authorization") + "\n" + r.Header.Get("X-Api-Key")
}

// readAhead buffers the body of a queued request. Only at the body's end does net/http begin to
// notice that an HTTP/1 client leaves.
func readAhead(r *http.Request, delay time.Duration) io.ReadCloser {
	body, start := r.Body, time.Now()
	if r.ProtoMajor != 1 || r.ContentLength == 0 {
		return body
	}
	head := sync.OnceValues(func() (buffer *bytes.Buffer, err error) {
		buffer, chunk := new(bytes.Buffer), make([]byte, 4096)
		for count := 0; err == nil && buffer.Len() <= bodyBytesMax && time.Since(start) < delay; {
			count, err = body.Read(chunk)
			buffer.Write(chunk[:count])
		}
		return buffer, err
	})
	go head()
	return bufferedBody{body, head}
}

type bufferedBody struct {
	io.ReadCloser
	head func() (*bytes.Buffer, error)
}

func (b bufferedBody) Read(into []byte) (int, error) {
	if head, err := b.head(); head.Len() > 0 {
		return head.Read(into)
	} else if err != nil {
		return 0, err
	}
	return b.ReadCloser.Read(into)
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
