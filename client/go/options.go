package tollgate

import (
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"
)

// An Option configures a [Client] or an [Admin].
type Option func(*config)

type config struct {
	endpoints []string
	token     string
	timeout   time.Duration
	transport http.RoundTripper
	onError   func(error)
	bytesMax  int64
}

// WithEndpoints sets the URLs of the nodes. Calls stay with one node until it fails.
func WithEndpoints(urls ...string) Option { return func(c *config) { c.endpoints = urls } }

// WithToken sets the service's own token, from `tollgate admin token create`.
func WithToken(token string) Option { return func(c *config) { c.token = token } }

// WithTimeout bounds each call with all its retries. The default is 2 seconds, or 10 for an [Admin].
func WithTimeout(timeout time.Duration) Option { return func(c *config) { c.timeout = timeout } }

// WithTransport replaces the transport, for TLS or tracing. Start from [NewTransport].
func WithTransport(transport http.RoundTripper) Option {
	return func(c *config) { c.transport = transport }
}

// WithOnError sets the receiver of outages, and of errors that no call returns. It is called
// concurrently, and must not block. The default logs one error in 10 seconds with [log/slog].
func WithOnError(report func(error)) Option { return func(c *config) { c.onError = report } }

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

// throttledLog keeps an outage from writing a line for each request.
func throttledLog() func(error) {
	var mu sync.Mutex
	var last time.Time
	var suppressed int
	return func(err error) {
		mu.Lock()
		defer mu.Unlock()
		if time.Since(last) < 10*time.Second {
			suppressed++
			return
		}
		slog.Error(err.Error(), "suppressed", suppressed)
		last, suppressed = time.Now(), 0
	}
}
