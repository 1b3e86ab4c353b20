package tollgate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"
	"unicode"
)

// An Option configures a [Client] or an [Admin].
type Option func(*nodes)

// WithEndpoints sets the URLs of the nodes. Calls stay with one node until it fails.
func WithEndpoints(urls ...string) Option { return func(n *nodes) { n.endpoints = slices.Clone(urls) } }

// WithToken sets the service's own token, from `tollgate admin token create`.
func WithToken(token string) Option {
	// A token from a file ends with a newline.
	return func(n *nodes) { n.token = newSecret(strings.TrimSpace(token)) }
}

// WithTimeout bounds each call with all its retries. The default is 2 seconds, or 10 for an [Admin].
func WithTimeout(timeout time.Duration) Option { return func(n *nodes) { n.timeout = timeout } }

// WithTransport replaces the transport, for TLS or tracing. Start from [NewTransport].
func WithTransport(transport http.RoundTripper) Option {
	return func(n *nodes) { n.transport = transport }
}

// WithOnError sets the receiver of outages, and of errors that no call returns. It is called
// concurrently, and must not block. The default logs one error in 10 seconds with [log/slog].
func WithOnError(report func(error)) Option { return func(n *nodes) { n.onError = report } }

// NewTransport returns the default transport. Unlike [http.DefaultTransport], it ignores proxies in
// the environment, and keeps enough connections for a busy server.
func NewTransport() *http.Transport {
	// A dial outlives the request that started it, so it needs a bound of its own.
	const connectTimeout = 10 * time.Second
	return &http.Transport{
		DialContext:         (&net.Dialer{Timeout: connectTimeout}).DialContext,
		TLSHandshakeTimeout: connectTimeout,
		MaxIdleConnsPerHost: 256,
		IdleConnTimeout:     30 * time.Second,
		DisableCompression:  true,
	}
}

func (n *nodes) configure(options []Option) error {
	transport := NewTransport()
	for _, option := range options {
		option(n)
	}
	switch {
	case n.timeout <= 0:
		return fmt.Errorf("tollgate: the timeout is %v; set a positive one", n.timeout)
	case len(n.endpoints) == 0:
		return errors.New("tollgate: there is no endpoint; pass a URL to WithEndpoints")
	case strings.ContainsFunc(n.token.Reveal(), unicode.IsControl):
		return errors.New("tollgate: the token has a control character; pass the token alone")
	}
	for i, endpoint := range n.endpoints {
		endpoint = strings.TrimRight(strings.TrimSpace(endpoint), "/")
		u, err := url.Parse(endpoint)
		if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" ||
			strings.ContainsAny(endpoint, "@?#") {
			// The value may hold a password.
			return fmt.Errorf("tollgate: endpoint %d is invalid; "+
				"use a URL like http://127.0.0.1:8080, without credentials or a query", i+1)
		}
		n.endpoints[i] = endpoint
	}
	if n.onError == nil {
		n.onError = throttledLog()
	}
	n.transport = cmp.Or[http.RoundTripper](n.transport, transport)
	n.lifetime, n.close = context.WithCancel(context.Background())
	context.AfterFunc(n.lifetime, transport.CloseIdleConnections)
	return nil
}

// throttledLog keeps an outage from writing a line for each request.
func throttledLog() func(error) {
	var muted atomic.Bool
	return func(err error) {
		if !muted.Swap(true) {
			slog.Error(err.Error())
			time.AfterFunc(10*time.Second, func() { muted.Store(false) })
		}
	}
}
