package tollgate

import (
	"bytes"
	"io"
	"net/http"
	"sync"
	"time"
)

// readAheadAfter spares a request with a prompt decision the buffer.
const readAheadAfter = 10 * time.Millisecond

// readAhead buffers the body of a request that waits for its decision or its turn. Only at the
// body's end does net/http begin to notice that an HTTP/1 client leaves.
//
// A Read holds a lock of net/http until the client sends more, and cancelling it would end the
// request. So nothing that precedes the response may need that lock. If stop returns a body, pass
// it to [scope.interruptAtEnd].
func readAhead(w http.ResponseWriter, r *http.Request) (stop func() (blocking *bufferedBody)) {
	if r.ProtoMajor != 1 || r.ContentLength == 0 || r.Body == nil {
		return func() *bufferedBody { return nil }
	}
	body := &bufferedBody{source: r.Body, filled: make(chan struct{})}
	timer := time.AfterFunc(readAheadAfter, body.fill)
	return func() *bufferedBody {
		if timer.Stop() {
			return nil
		}
		r.Body = body // in place, because outer code may read it after a denial
		if isReading := body.stop(); !isReading {
			return nil
		}
		// Otherwise net/http takes the lock, to see whether it can use the connection again.
		w.Header().Set("Connection", "close")
		if r.Header.Get("Expect") != "" {
			return body // for such a request, it takes the lock in any case
		}
		return nil
	}
}

// interruptAtEnd has the outermost middleware end the body's pending Read. That cancels the
// request's context, which a scope that still runs would take for the client's departure.
func (s *scope) interruptAtEnd(body *bufferedBody) {
	s.each(func(s *scope) {
		if s.outer == nil {
			s.blocking = append(s.blocking, body)
		}
	})
}

// interruptReads lets the response leave, although the client has paused its upload.
func (s *scope) interruptReads(w http.ResponseWriter) {
	s.mu.Lock()
	bodies := s.blocking
	s.mu.Unlock()
	for _, body := range bodies {
		if isReading := body.stop(); isReading {
			// If the writer hides the connection, the response leaves with the client's next bytes.
			_ = http.NewResponseController(w).SetReadDeadline(time.Now())
		}
	}
}

// A bufferedBody returns what was read ahead, and then the rest of its source.
type bufferedBody struct {
	source io.ReadCloser
	filled chan struct{} // closed when fill has returned

	mu        sync.Mutex // for the fields below; never held during a Read of the source
	buffer    bytes.Buffer
	err       error // of the source's last Read
	isReading bool
	isStopped bool
}

func (b *bufferedBody) fill() {
	defer close(b.filled)
	chunk := make([]byte, 4096)
	for goesOn := b.add(nil, nil); goesOn; {
		count, err := b.source.Read(chunk)
		goesOn = b.add(chunk[:count], err)
	}
}

// add stores the result of a Read, and reports whether another one follows.
func (b *bufferedBody) add(data []byte, err error) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.buffer.Write(data)
	b.err = err
	b.isReading = err == nil && !b.isStopped && b.buffer.Len() <= bodyBytesMax
	return b.isReading
}

// stop lets no further Read begin, and reports whether one is pending.
func (b *bufferedBody) stop() (isReading bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.isStopped = true
	return b.isReading
}

func (b *bufferedBody) Read(into []byte) (int, error) {
	if count, _ := b.readBuffer(into); count > 0 || len(into) == 0 {
		return count, nil
	}
	<-b.filled
	if count, err := b.readBuffer(into); count > 0 || err != nil {
		return count, err
	}
	return b.source.Read(into)
}

// readBuffer returns the source's error once the buffer is empty.
func (b *bufferedBody) readBuffer(into []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.buffer.Len() == 0 {
		return 0, b.err
	}
	return b.buffer.Read(into)
}

// Close leaves a source with a pending Read to net/http, which closes it after the response.
func (b *bufferedBody) Close() error {
	if isReading := b.stop(); isReading {
		return nil
	}
	return b.source.Close()
}
