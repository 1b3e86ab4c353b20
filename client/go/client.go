// Package tollgate authenticates and limits a service's requests with Tollgate.
//
// [Client.Protect] is middleware for net/http, and [Client.Guard] does the same around any
// function. [Client.Check] and [Client.Reserve] count anything against named limits. [Admin]
// manages customers, API keys and credits.
//
// A denial and an outage are an [Outcome], not an error, so a nil error does not mean that a
// request may run. An error means that the call itself is wrong, or that its context has ended.
package tollgate

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Version is the version of this package.
const Version = "0.2.0"

// closeTimeout outlasts an election, and fits into the usual grace period after SIGTERM.
const closeTimeout = 3 * time.Second

// A Client asks Tollgate for decisions. It is safe for concurrent use; a process needs only one.
type Client struct {
	nodes         *nodes
	session       session
	holds         sync.Map // a set of *hold
	endings       sync.Map // see responseWriter.advance
	startRenewing func()
	renewInterval time.Duration
	turn          chan struct{} // lets one queued report run at a time
	queued        atomic.Int64  // reports that wait to be repeated
	busy          atomic.Int64  // the calls, holds and reports that Close waits for
	closed        atomic.Bool
}

// New returns a client, without connecting yet. Its endpoints default to the comma-separated
// TOLLGATE_URL or else http://127.0.0.1:8080, and its token to TOLLGATE_TOKEN.
func New(options ...Option) (*Client, error) {
	urls := cmp.Or(os.Getenv("TOLLGATE_URL"), "http://127.0.0.1:8080")
	n := &nodes{endpoints: strings.Split(urls, ","), timeout: 2 * time.Second, bytesMax: bodyBytesMax}
	WithToken(os.Getenv("TOLLGATE_TOKEN"))(n)
	if err := n.configure(options); err != nil {
		return nil, err
	}
	c := &Client{nodes: n, renewInterval: renewInterval, turn: make(chan struct{}, 1)}
	c.session = session{id: newSecret(randomID()), open: map[uint64]bool{}, doubted: map[uint64]bool{}}
	c.startRenewing = sync.OnceFunc(func() { go c.renewHolds() })
	return c, nil
}

// MustNew is like [New], but panics if a setting is invalid.
func MustNew(options ...Option) *Client {
	client, err := New(options...)
	if err != nil {
		panic(err)
	}
	return client
}

// Close settles the requests that still run as cancelled, refunds queued ones, and ends
// reservations. It delivers settlements for up to 3 seconds, and returns an error if any remain.
// Call it after [net/http.Server.Shutdown]. Later calls of the client return [ErrClosed].
func (c *Client) Close() error {
	c.closed.Store(true)
	defer c.nodes.close()
	ctx, cancel := context.WithTimeout(c.nodes.lifetime, closeTimeout)
	defer cancel()
	for c.busy.Load() > 0 {
		c.holds.Range(func(h, _ any) bool {
			go c.release(ctx, h.(*hold))
			return true
		})
		if !sleep(ctx, pauseStep) {
			return fmt.Errorf("%w: closed with settlements undelivered; "+
				"their requests may be charged wrongly", ErrUnavailable)
		}
	}
	return nil
}
