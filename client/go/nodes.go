package tollgate

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"sync/atomic"
	"time"
)

const (
	bodyBytesMax = 1 << 20
	// idempotencyWindow is how long the decision API remembers an idempotency key.
	idempotencyWindow = 10 * time.Second
	// The pause after a round of failures grows, so that callers do not overrun an election.
	pauseStep = 20 * time.Millisecond
	pauseMax  = 100 * time.Millisecond
)

// nodes sends each call to one endpoint after another, within one deadline.
type nodes struct {
	endpoints []string
	current   atomic.Int64 // the index of the endpoint to try first
	token     Secret
	timeout   time.Duration
	bytesMax  int64             // of a response
	transport http.RoundTripper // not an http.Client, which would follow redirects
	onError   func(error)
	lifetime  context.Context // ends with close
	close     func()
}

// A call is a request that is safe to repeat.
type call struct {
	method     string // default: POST
	path       string
	body       any               // encoded anew for each attempt
	timeoutMax time.Duration     // 0 for none
	read       func(reply) error // an error moves on to the next endpoint; default: any object
	onDoubt    func()            // runs after an attempt that may have arrived, but has no result
}

type reply struct {
	status int
	header http.Header
	body   []byte
}

func (r reply) decode(into any) error {
	// The decoder's own error may quote the body.
	if r.status != http.StatusOK || json.Unmarshal(r.body, into) != nil {
		return errMalformed
	}
	return nil
}

// do returns ErrUnavailable only for an outage. The end of ctx is none: a client that can shorten
// its request's deadline must not be able to make a limit fail open.
func (n *nodes) do(ctx context.Context, c call) error {
	if n.lifetime.Err() != nil {
		return ErrClosed
	}
	if c.read == nil {
		c.read = func(r reply) error { return r.decode(&struct{}{}) }
	}
	timeout := min(n.timeout, cmp.Or(c.timeoutMax, n.timeout))
	deadline := time.Now().Add(timeout)
	count := int64(len(n.endpoints))
	share := timeout
	if count > 1 {
		if theirs, ok := ctx.Deadline(); ok {
			share = min(share, time.Until(theirs))
		}
		share /= 4 // a frozen node must leave time for another
	}
	index := n.current.Load()
	for attempts, refusals := int64(1), int64(0); ctx.Err() == nil; attempts++ {
		err := n.attempt(ctx, n.endpoints[index], c, min(share, time.Until(deadline)))
		if err == nil {
			n.current.Store(index)
			return nil
		}
		if rejection, ok := err.(*Error); ok && rejection.isMistake() {
			return err
		}
		if ctx.Err() != nil {
			break
		}
		if refusals++; !isDialError(err) {
			refusals = 0
		}
		if errors.Is(err, context.DeadlineExceeded) {
			share = timeout // perhaps all nodes are slow
		}
		next := (index + 1) % count
		n.current.CompareAndSwap(index, next)
		var pause time.Duration
		if attempts%count == 0 {
			pause = min(pauseStep*time.Duration(attempts/count), pauseMax)
			pause += rand.N(pause)
		}
		if refusals >= 2*count || time.Until(deadline) <= pause {
			return fmt.Errorf("%w: %s%s: %w", ErrUnavailable, n.endpoints[index], c.path, err)
		}
		index = next
		sleep(ctx, pause)
	}
	return ctx.Err()
}

func (n *nodes) attempt(ctx context.Context, endpoint string, c call, timeout time.Duration) error {
	var body []byte
	if c.body != nil {
		body, _ = json.Marshal(c.body) // strings and integers always encode
	}
	if len(body) > bodyBytesMax {
		// Sending it could end in a timeout, which may fail open.
		return mistake(fmt.Sprintf("the call has %d bytes; shorten its values to fit 1 MiB", len(body)))
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	r, err := n.exchange(ctx, cmp.Or(c.method, http.MethodPost), endpoint+c.path, body)
	var inDoubt bool
	if err != nil {
		inDoubt = !isDialError(err)
		err = cmp.Or(ctx.Err(), err)
		if text := redact(err.Error(), n.token.Reveal(), body); inDoubt && text != err.Error() {
			err = errors.New(text)
		}
	} else if rejection := parseError(r); rejection != nil {
		rejection.Message = redact(rejection.Message, n.token.Reveal(), body)
		inDoubt, err = r.status >= 500, rejection
	} else if err = c.read(r); err == errMalformed {
		inDoubt, err = true, fmt.Errorf("status %d: %w", r.status, err)
	}
	if inDoubt && c.onDoubt != nil {
		c.onDoubt()
	}
	return err
}

func (n *nodes) exchange(ctx context.Context, method, url string, body []byte) (reply, error) {
	request, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return reply{}, err
	}
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set("User-Agent", "tollgate-go/"+Version)
	if deadline, ok := ctx.Deadline(); ok {
		request.Header.Set("Tollgate-Timeout-Ms", fmt.Sprint(time.Until(deadline).Milliseconds()))
	}
	if token := n.token.Reveal(); token != "" {
		request.Header.Set("Authorization", "Bearer "+token)
	}
	response, err := n.transport.RoundTrip(request)
	if err != nil {
		return reply{}, err
	}
	defer response.Body.Close()
	var buffer bytes.Buffer
	buffer.Grow(int(min(max(response.ContentLength, 0), n.bytesMax)) + bytes.MinRead)
	size, err := buffer.ReadFrom(io.LimitReader(response.Body, n.bytesMax+1))
	if size > n.bytesMax {
		err = fmt.Errorf("the response exceeds %d bytes; check the URL and any proxy", n.bytesMax)
	}
	return reply{response.StatusCode, response.Header, buffer.Bytes()}, err
}

// reportOutage passes an outage to the callback, and returns any other error.
func (n *nodes) reportOutage(err error) error {
	if errors.Is(err, ErrUnavailable) {
		n.onError(err)
		return nil
	}
	return err
}

func isDialError(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "dial"
}

// sleep returns false if ctx has ended.
func sleep(ctx context.Context, duration time.Duration) bool {
	timer, cancel := context.WithTimeout(ctx, duration)
	defer cancel()
	<-timer.Done()
	return ctx.Err() == nil
}

type object = map[string]any
