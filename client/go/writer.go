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
)

// A responseWriter observes how the response to a request with a hold ends. It buffers nothing.
type responseWriter struct {
	http.ResponseWriter
	client  *Client
	request *http.Request
	caller  caller

	status    int
	unsent    int64           // the rest of the body in bytes; negative if unknown
	hasOutput bool            // the body has begun
	broken    bool            // a write has failed
	settled   func()          // set once the client may have the whole response
	conn      context.Context // set by Hijack, and ends when the connection is closed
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

func (w *responseWriter) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, buffer, err := http.NewResponseController(w.ResponseWriter).Hijack()
	if err != nil {
		return nil, nil, err
	}
	w.start(http.StatusSwitchingProtocols)
	hijacked := &hijackedConn{Conn: conn}
	w.conn, hijacked.onClose = context.WithCancel(context.Background())
	// The runtime closes a forgotten connection, whose slot would otherwise be renewed for ever.
	runtime.SetFinalizer(hijacked, func(c *hijackedConn) { c.onClose() })
	return hijacked, buffer, nil
}

func (w *responseWriter) start(status int) {
	if w.status != 0 {
		return
	}
	w.status, w.unsent = status, -1
	if status == http.StatusNoContent || status == http.StatusNotModified ||
		w.request.Method == http.MethodHead {
		w.unsent = 0
	} else if length, err := strconv.ParseInt(w.Header().Get("Content-Length"), 10, 64); err == nil {
		w.unsent = length
	}
}

func (w *responseWriter) advance(count int) {
	w.start(http.StatusOK)
	if w.unsent > 0 {
		w.unsent = max(w.unsent-int64(count), 0)
	}
	if w.unsent == 0 && w.settled == nil && !hasLeft(w.request.Context()) {
		w.settled = w.client.endings.begin(w.caller)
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
func (w *responseWriter) finish(h *hold, returned bool) {
	client, ctx := w.client, w.request.Context()
	isWhole := w.settled != nil
	if isWhole {
		defer w.settled()
	}
	end := endComplete
	switch {
	// This comes first, because httputil.ReverseProxy panics when its client leaves.
	case w.conn == nil && (w.broken || hasLeft(ctx) && !isWhole):
		end = endCancelled
	case !returned, w.status == 0 && ctx.Err() != nil:
		end = endFailed
		if !w.hasOutput && w.conn == nil {
			w.status = 0 // a status below 400 would claim output, which costs at least the estimate
		}
	default:
		w.status = cmp.Or(w.status, http.StatusOK)
	}
	h.readResponse(w.status, w.Header())
	if returned && w.conn != nil && w.conn.Err() == nil {
		// WebSocket handlers often pass their connection to other goroutines.
		context.AfterFunc(w.conn, func() { client.settle(ctx, h, end) })
		return
	}
	client.settle(ctx, h, end)
}

// hasLeft tells a client's departure from a deadline that the service has set.
func hasLeft(ctx context.Context) bool { return errors.Is(ctx.Err(), context.Canceled) }

type hijackedConn struct {
	net.Conn
	onClose func()
}

func (c *hijackedConn) Close() error {
	defer c.onClose()
	return c.Conn.Close()
}

// CloseWrite lets a proxy pass on a half-close.
func (c *hijackedConn) CloseWrite() error {
	if conn, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return conn.CloseWrite()
	}
	return errors.ErrUnsupported
}
