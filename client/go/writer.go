package tollgate

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"net"
	"net/http"
	"runtime"
	"strconv"
	"time"
)

// endingWaitMax covers a settlement. A handler that runs on for longer still has its slot.
const endingWaitMax = 250 * time.Millisecond

// A responseWriter observes how the response to a request with a ticket ends. It buffers nothing.
type responseWriter struct {
	http.ResponseWriter
	scope   *scope
	request *http.Request
	caller  uint64

	status    int
	unsent    int64  // the rest of the body in bytes; negative if unknown
	hasOutput bool   // the body has begun
	broken    bool   // a write has failed
	settled   func() // set once the client may have the whole response
	hijacked  bool
	dropConn  func() // ends the hijacked connection's use of the slots
}

// Unwrap is for [http.ResponseController].
func (w *responseWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *responseWriter) WriteHeader(status int) {
	w.ResponseWriter.WriteHeader(status)
	if status >= http.StatusOK || status == http.StatusSwitchingProtocols {
		w.start(status)
	}
}

func (w *responseWriter) Write(data []byte) (int, error) {
	w.advance(len(data))
	count, err := w.ResponseWriter.Write(data)
	w.hasOutput = w.hasOutput || count > 0
	w.observe(err)
	return count, err
}

func (w *responseWriter) Flush() { _ = w.FlushError() }

// FlushError is for [http.ResponseController].
func (w *responseWriter) FlushError() error {
	w.advance(0)
	err := http.NewResponseController(w.ResponseWriter).Flush()
	w.observe(err)
	return err
}

// CloseNotify is deprecated, but Gin's streams panic without it.
func (w *responseWriter) CloseNotify() <-chan bool {
	closed := make(chan bool, 1)
	context.AfterFunc(w.request.Context(), func() { closed <- true })
	return closed
}

func (w *responseWriter) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, buffer, err := http.NewResponseController(w.ResponseWriter).Hijack()
	if err != nil {
		return nil, nil, err
	}
	w.start(http.StatusSwitchingProtocols)
	w.hijacked = true
	if w.scope.decision.hold == nil {
		return conn, buffer, nil
	}
	// WebSocket handlers often pass their connection to other goroutines.
	w.dropConn = w.scope.decision.Keep()
	hijacked := &hijackedConn{conn, w.dropConn}
	// The runtime closes a forgotten connection, whose slot would otherwise be renewed for ever.
	runtime.SetFinalizer(hijacked, func(c *hijackedConn) { go c.onClose() })
	return hijacked, buffer, nil
}

func (w *responseWriter) start(status int) {
	if w.status != 0 {
		return
	}
	w.status, w.unsent = status, -1
	w.scope.respond(status, w.Header())
	if status == http.StatusNoContent || status == http.StatusNotModified ||
		w.request.Method == http.MethodHead {
		w.unsent = 0
	} else if length, err := strconv.ParseInt(w.Header().Get("Content-Length"), 10, 64); err == nil {
		w.unsent = length
	}
}

// advance makes the caller's next request wait for this one's settlement, if the response has a
// known length. Any other ends only after the middleware has settled it.
func (w *responseWriter) advance(count int) {
	w.start(http.StatusOK)
	if w.unsent > 0 {
		w.unsent = max(w.unsent-int64(count), 0)
	}
	if w.unsent == 0 && w.settled == nil && w.scope.decision.hold != nil && !hasLeft(w.request.Context()) {
		ending, cancel := context.WithTimeout(context.Background(), endingWaitMax)
		w.scope.client.endings.Store(w.caller, ending)
		w.settled = func() {
			w.scope.client.endings.CompareAndDelete(w.caller, ending)
			cancel()
		}
	}
}

// observe ignores the errors that are the handler's own.
func (w *responseWriter) observe(err error) {
	if err != nil && !errors.Is(err, http.ErrNotSupported) && !errors.Is(err, http.ErrHijacked) &&
		!errors.Is(err, http.ErrBodyNotAllowed) && !errors.Is(err, http.ErrContentLength) {
		w.broken = true
	}
}

// finish settles the request after its handler has returned or panicked.
func (w *responseWriter) finish(returned bool) {
	ctx, isWhole := w.request.Context(), w.settled != nil
	if isWhole {
		defer w.settled()
	}
	end := "complete"
	switch {
	case w.hasTimedOut():
		end, w.status = "failed", http.StatusServiceUnavailable
		// This precedes a panic, because httputil.ReverseProxy panics when its client leaves.
	case !w.hijacked && (w.broken || hasLeft(ctx) && !isWhole):
		end = "cancelled"
	case !returned, w.status == 0 && ctx.Err() != nil:
		end = "failed"
		if !w.hasOutput && !w.hijacked {
			w.status = 0 // a status below 400 would claim output, which costs at least the estimate
		}
	default:
		w.status = cmp.Or(w.status, http.StatusOK)
	}
	w.scope.respond(w.status, w.Header())
	w.scope.setEnd(end, w.status, w.Header())
	if !returned && w.dropConn != nil {
		w.dropConn() // nobody may be left to close it
	}
	w.scope.leave()
}

// hasTimedOut reports whether an enclosing http.TimeoutHandler has sent 503 instead of the response.
// Only a write reveals that.
func (w *responseWriter) hasTimedOut() bool {
	if w.status == 0 || w.hijacked || w.request.Context().Err() != context.DeadlineExceeded {
		return false
	}
	_, err := w.ResponseWriter.Write(nil)
	return errors.Is(err, http.ErrHandlerTimeout)
}

// hasLeft tells a client's departure from a deadline that the service has set.
func hasLeft(ctx context.Context) bool { return errors.Is(ctx.Err(), context.Canceled) }

type hijackedConn struct {
	net.Conn
	onClose func()
}

func (c *hijackedConn) Close() error {
	defer func() { go c.onClose() }()
	return c.Conn.Close()
}

// CloseWrite lets a proxy pass on a half-close.
func (c *hijackedConn) CloseWrite() error {
	if conn, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return conn.CloseWrite()
	}
	return errors.ErrUnsupported
}
