package tollgate

import (
	"context"
	"io"
	"net/http"
	"slices"
	"time"
)

// An Outcome says whether a request may run. The zero value does not allow it.
type Outcome int

const (
	Unavailable Outcome = iota // Tollgate did not decide
	Denied                     // a credential, policy or limit forbids the request
	Allowed                    // the request may run
)

// String returns "allowed", "denied" or "unavailable".
func (o Outcome) String() string {
	switch o {
	case Allowed:
		return "allowed"
	case Denied:
		return "denied"
	}
	return "unavailable"
}

// MarshalText returns the same as String, for structured logs.
func (o Outcome) MarshalText() ([]byte, error) { return []byte(o.String()), nil }

// A Decision is Tollgate's verdict on one request.
type Decision struct {
	Outcome  Outcome
	Identity Identity      // the sender of an allowed request
	Response Response      // what to send; for an allowed request, only the headers
	Limits   []LimitStatus // the limits that counted the request
	Reason   string        // the code of a denial or outage, for logs and not for clients
	Route    string        // the route's ID
	ID       string        // the decision's ID in Tollgate's log
	Cause    error         // why the outcome is Unavailable

	hold  *hold
	delay time.Duration
}

// Allowed reports whether the request may run.
func (d *Decision) Allowed() bool { return d != nil && d.Outcome == Allowed }

type contextKey struct{}

// FromContext returns the decision of [Client.Protect] or [Client.Guard]. Outside of them it returns
// nil, so that an unprotected handler cannot run with an empty identity.
func FromContext(ctx context.Context) *Decision {
	decision, _ := ctx.Value(contextKey{}).(*Decision)
	return decision
}

// NewContext adds a decision to a context. Use it to test a handler without Tollgate.
func NewContext(ctx context.Context, decision *Decision) context.Context {
	return context.WithValue(ctx, contextKey{}, decision)
}

// An Identity is the verified sender of a request. A field that the credential lacks is empty.
type Identity struct {
	Provider  string         `json:"provider"`
	User      string         `json:"user"`
	Email     string         `json:"email"`
	Client    string         `json:"client"`
	KeyID     string         `json:"key_id"` // identifies the API key, and is no secret
	Tier      string         `json:"tier"`
	Roles     []string       `json:"roles"`
	Scopes    []string       `json:"scopes"`
	Anonymous bool           `json:"anonymous"`        // the route allows requests without credentials
	Claims    map[string]any `json:"claims,omitempty"` // only with WithClaims or IncludeClaims
}

// HasRole reports whether the sender has the role.
func (i Identity) HasRole(role string) bool { return slices.Contains(i.Roles, role) }

// HasScope reports whether the credential has the scope.
func (i Identity) HasScope(scope string) bool { return slices.Contains(i.Scopes, scope) }

// A Response is what the service should send to its client.
type Response struct {
	Status int
	Header http.Header
	Body   string
}

// Send writes the whole response.
func (r Response) Send(w http.ResponseWriter) {
	r.SetHeaders(w)
	w.WriteHeader(r.Status)
	_, _ = io.WriteString(w, r.Body) // fails only if the client has left
}

// SetHeaders copies only the headers, for the handler's own response.
func (r Response) SetHeaders(w http.ResponseWriter) {
	for name, values := range r.Header {
		w.Header()[name] = values
	}
}

func unavailableResponse() Response {
	return Response{
		Status: http.StatusServiceUnavailable,
		Header: http.Header{"Content-Type": {"application/json"}},
		Body:   `{"error":"unavailable","message":"authorization is unavailable"}`,
	}
}

// A LimitStatus is the state of one limit after a decision.
type LimitStatus struct {
	Name       string
	Denied     bool
	Unlimited  bool  // no quota applies to the caller
	Limit      int64 // hits for each window, or slots
	Remaining  int64
	Window     time.Duration
	ResetAfter time.Duration
}

type statusJSON struct {
	Verdict     string  `json:"verdict"`
	Remaining   int64   `json:"remaining"`
	Remaining64 int64   `json:"remaining_64"`
	ResetAfter  float64 `json:"reset_after_seconds"`
	Limit       *struct {
		Name    string  `json:"name"`
		Limit   int64   `json:"limit"`
		Limit64 int64   `json:"limit_64"`
		Window  float64 `json:"window_seconds"`
	} `json:"limit"`
}

func limitStatuses(statuses []statusJSON) []LimitStatus {
	limits := make([]LimitStatus, len(statuses))
	for i, status := range statuses {
		limits[i] = LimitStatus{
			Denied:     status.Verdict == "denied",
			Unlimited:  status.Limit == nil && status.Verdict == "allowed",
			Remaining:  max(status.Remaining, status.Remaining64),
			ResetAfter: fromSeconds(status.ResetAfter),
		}
		if limit := status.Limit; limit != nil {
			limits[i].Name = limit.Name
			limits[i].Limit = max(limit.Limit, limit.Limit64)
			limits[i].Window = fromSeconds(limit.Window)
		}
	}
	return limits
}

func fromSeconds(seconds float64) time.Duration {
	const secondsMax = 9e9 // more would overflow
	return time.Duration(min(seconds, secondsMax) * float64(time.Second))
}
