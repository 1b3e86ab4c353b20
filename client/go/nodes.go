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
	"net/url"
	"strings"
	"sync/atomic"
	"time"
	"unicode"
)

const (
	// idempotencyWindow is how long the decision API remembers an idempotency key.
	idempotencyWindow = 10 * time.Second
	// The pause after a round of failures grows, so that callers do not overrun an election.
	pauseStep = 20 * time.Millisecond
	pauseMax  = 100 * time.Millisecond
)

// nodes sends each call to one endpoint after another, within one deadline.
type nodes struct {
	endpoints     []string
	current       atomic.Int64 // the index of the endpoint to try first
	authorization Secret
	timeout       time.Duration
	bytesMax      int64
	transport     http.RoundTripper // not an http.Client, which would follow redirects
	onError       func(error)
	lifetime      context.Context // ends with close
	close         func()
}

// A call is a request that is safe to repeat.
type call struct {
	method     string // default: POST
	path       string
	body       any               // encoded anew for each attempt
	timeoutMax time.Duration     // 0 for none
	read       func(reply) error // an error moves on to the next endpoint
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

func readAcknowledgement(r reply) error { return r.decode(&struct{}{}) }

func newNodes(c config, options []Option) (*nodes, error) {
	for _, option := range options {
		option(&c)
	}
	if c.timeout <= 0 {
		return nil, fmt.Errorf("tollgate: the timeout is %v; set a positive one", c.timeout)
	}
	n := &nodes{timeout: c.timeout, bytesMax: c.bytesMax, transport: c.transport, onError: c.onError}
	for i, endpoint := range c.endpoints {
		endpoint = strings.TrimRight(strings.TrimSpace(endpoint), "/")
		u, err := url.Parse(endpoint)
		if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" ||
			strings.ContainsAny(endpoint, "@?#") {
			// The value may hold a password.
			return nil, fmt.Errorf("tollgate: endpoint %d is invalid; "+
				"use a URL like http://127.0.0.1:8080, without credentials or a query", i+1)
		}
		n.endpoints = append(n.endpoints, endpoint)
	}
	if len(n.endpoints) == 0 {
		return nil, errors.New("tollgate: there is no endpoint; pass a URL to WithEndpoints")
	}
	// A token from a file ends with a newline.
	if token := strings.TrimSpace(c.token); strings.ContainsFunc(token, unicode.IsControl) {
		return nil, errors.New("tollgate: the token has a control character; pass the token alone")
	} else if token != "" {
		n.authorization = newSecret("Bearer " + token)
	}
	if n.onError == nil {
		n.onError = throttledLog()
	}
	n.lifetime, n.close = context.WithCancel(context.Background())
	if n.transport == nil {
		transport := NewTransport()
		context.AfterFunc(n.lifetime, transport.CloseIdleConnections)
		n.transport = transport
	}
	return n, nil
}

// do returns ErrUnavailable only for an outage. The end of ctx is none: a client that can shorten
// its request's deadline must not be able to make a limit fail open.
func (n *nodes) do(ctx context.Context, c call) error {
	if n.lifetime.Err() != nil {
		return ErrClosed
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

func (n *nodes) attempt(ctx context.Context, endpoint string, c call, timeout time.Duration) (err error) {
	var body []byte
	if c.body != nil {
		if body, err = json.Marshal(c.body); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	r, err := n.exchange(ctx, cmp.Or(c.method, http.MethodPost), endpoint+c.path, body)
	var inDoubt bool
	if err != nil {
		inDoubt = !isDialError(err)
		err = cmp.Or(ctx.Err(), err)
		if text := redact(err.Error(), n.authorization.Reveal(), body); inDoubt && text != err.Error() {
			err = errors.New(text)
		}
	} else if rejection := parseError(r); rejection != nil {
		rejection.Message = redact(rejection.Message, n.authorization.Reveal(), body)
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
	if authorization := n.authorization.Reveal(); authorization != "" {
		request.Header.Set("Authorization", authorization)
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
	if duration > 0 {
		timer := time.NewTimer(duration)
		defer timer.Stop()
		select {
		case <-timer.C:
		case <-ctx.Done():
		}
	}
	return ctx.Err() == nil
}
