package tollgate

import (
	"encoding/pem"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"strings"
)

// A Request describes a request to the service. [NewRequest] makes one from an [http.Request].
type Request struct {
	Route         string            `json:"route,omitempty"` // if empty, Method, Host and Path select it
	Method        string            `json:"method,omitempty"`
	Scheme        string            `json:"scheme,omitempty"`
	Host          string            `json:"host,omitempty"`
	Path          string            `json:"-"`                        // with the query, and not decoded
	Header        http.Header       `json:"-"`                        // with the credentials
	IP            string            `json:"ip,omitempty"`             // the client's, maybe with a port
	Certificate   string            `json:"certificate,omitempty"`    // the client's, verified, as PEM
	Values        map[string]string `json:"values,omitempty"`         // by "context:NAME", "body" or "body:/POINTER"
	IncludeClaims bool              `json:"include_claims,omitempty"` // fills Identity.Claims

	mountedPath string // Path without a prefix that the application has removed
}

// NewRequest describes r for a route. It takes the address from r.RemoteAddr, never from a header.
func NewRequest(route string, r *http.Request) Request {
	request := Request{
		Route:  route,
		Method: r.Method,
		Scheme: "http",
		Host:   r.Host,
		Path:   r.RequestURI, // routers and http.StripPrefix rewrite r.URL
		Header: r.Header,
		IP:     r.RemoteAddr,
	}
	if request.Path == "" {
		request.Path = r.URL.RequestURI()
	} else if _, rest, ok := strings.Cut(request.Path, "://"); ok && request.Path[0] != '/' {
		// The absolute form of RFC 9112 §3.2.2.
		request.Path = "/"
		if start := strings.IndexAny(rest, "/?"); start >= 0 {
			request.Path += strings.TrimPrefix(rest[start:], "/")
		}
	}
	if target, isMounted := routedPath(request.Path, r.URL); isMounted {
		request.mountedPath = target
	}
	if r.TLS != nil {
		request.Scheme = "https"
		if chains := r.TLS.VerifiedChains; len(chains) > 0 {
			block := pem.Block{Type: "CERTIFICATE", Bytes: chains[0][0].Raw}
			request.Certificate = string(pem.EncodeToMemory(&block))
		}
	}
	return request
}

// String omits the headers and the query, which may hold credentials.
func (r Request) String() string {
	path, _, _ := strings.Cut(r.Path, "?")
	return fmt.Sprintf("%s %s%s (route %q)", r.Method, r.Host, path, r.Route)
}

// GoString returns the same as String.
func (r Request) GoString() string { return r.String() }

// LogValue returns the same as String.
func (r Request) LogValue() slog.Value { return slog.StringValue(r.String()) }

// joinHeaders keeps every line, so that Tollgate sees conflicting credentials.
func joinHeaders(header http.Header) map[string]string {
	joined := make(map[string]string, len(header))
	for name, lines := range header {
		if len(lines) == 0 {
			continue
		}
		name = strings.ToLower(name)
		separator := ", "
		if name == "cookie" {
			separator = "; "
		}
		value := strings.Join(lines, separator)
		if earlier, ok := joined[name]; ok {
			value = earlier + separator + value
		}
		joined[name] = value
	}
	return joined
}

// plainIP removes a port and a zone. It returns "" for what is no address, such as a Unix socket.
func plainIP(text string) string {
	if host, _, err := net.SplitHostPort(text); err == nil {
		text = host
	}
	if address, err := netip.ParseAddr(strings.TrimSpace(text)); err == nil {
		return address.WithZone("").Unmap().String()
	}
	return ""
}
