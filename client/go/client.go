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
	"os"
	"strings"
	"time"
)

// Version is the version of this package.
const Version = "0.1.4"

// closeTimeout outlasts an election, and fits into the usual grace period after SIGTERM.
const closeTimeout = 3 * time.Second

// A Client asks Tollgate for decisions. It is safe for concurrent use; a process needs only one.
type Client struct {
	nodes   *nodes
	session *session
	renewer *renewer
	outbox  *outbox
	endings endings
}

// New returns a client, without connecting yet. Its endpoints default to the comma-separated
// TOLLGATE_URL or else http://127.0.0.1:8080, and its token to TOLLGATE_TOKEN.
func New(options ...Option) (*Client, error) {
	defaults := config{
		endpoints: []string{"http://127.0.0.1:8080"},
		token:     os.Getenv("TOLLGATE_TOKEN"),
		timeout:   2 * time.Second,
		bytesMax:  1 << 20,
	}
	if urls := os.Getenv("TOLLGATE_URL"); urls != "" {
		defaults.endpoints = strings.Split(urls, ",")
	}
	nodes, err := newNodes(defaults, options)
	if err != nil {
		return nil, err
	}
	session := newSession()
	return &Client{
		nodes:   nodes,
		session: session,
		renewer: newRenewer(nodes),
		outbox:  newOutbox(nodes, session),
	}, nil
}

// MustNew is like [New], but panics if a setting is invalid.
func MustNew(options ...Option) *Client {
	client, err := New(options...)
	if err != nil {
		panic(err)
	}
	return client
}

// Close delivers pending settlements for up to 3 seconds, and returns an error if any remain.
// Call it after [net/http.Server.Shutdown]. Later calls of the client return [ErrClosed].
func (c *Client) Close() error {
	defer c.nodes.close()
	return c.outbox.flush(closeTimeout)
}
