package tollgate

import (
	"context"
	"io"
	"net/http"
	"slices"
	"time"
)

// An Outcome says whether a request may run.
type Outcome string

const (
	Allowed     Outcome = "allowed"     // the request may run
	Denied      Outcome = "denied"      // a credential, policy or limit forbids the request
	Unavailable Outcome = "unavailable" // Tollgate did not decide
)

// A Decision is Tollgate's verdict on one request.
type Decision struct {
	Outcome Outcome `json:"verdict"`
	ID      string  `json:"decision_id"` // as in Tollgate's log
	Cause   error   `json:"-"`           // why the outcome is Unavailable

	Identity Identity      // the sender of an allowed request
	Response Response      // what to send; for an allowed request, only the headers
	Statuses []LimitStatus // the limits that counted the request
	Reason   string        // the code of a denial or outage, for logs and not for clients
	Route    string        // the route's ID

	hold    *holdJSON
	delay   time.Duration
	ticket  Secret // the hold's, or else for a refund
	counted string
	scope   *scope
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
	Claims    map[string]any `json:"claims,omitempty"` // only with Request.IncludeClaims
}

// A Response is what the service should send to its client.
type Response struct {
	Status  int
	Headers map[string]string
	Body    string
}

// Send writes the whole response.
func (r Response) Send(w http.ResponseWriter) {
	w.Header().Del("Content-Length") // it may be that of another body
	r.SetHeaders(w)
	w.WriteHeader(r.Status)
	_, _ = io.WriteString(w, r.Body) // fails only if the client has left
}

// listHeaders have an item for each policy, link, cookie or header, whoever has added it.
var listHeaders = []string{"Ratelimit", "Ratelimit-Policy", "Link", "Set-Cookie", "Vary"}

// SetHeaders copies only the headers, for the handler's own response. Lists such as RateLimit and
// Vary keep the items that they have.
func (r Response) SetHeaders(w http.ResponseWriter) {
	header := w.Header()
	for name, value := range r.Headers {
		if !slices.Contains(listHeaders, http.CanonicalHeaderKey(name)) {
			header.Set(name, value)
		} else if !slices.Contains(header.Values(name), value) { // nested middleware may share a decision
			header.Add(name, value)
		}
	}
}

func unavailableResponse() Response {
	const body = `{"error":"unavailable","message":"authorization is unavailable"}`
	return Response{http.StatusServiceUnavailable, map[string]string{"content-type": "application/json"}, body}
}

// A LimitStatus is the state of one limit after a decision.
type LimitStatus struct {
	Verdict           Outcome
	Name              string // empty if no quota applies to the caller
	Limit             uint64 // hits for each window, or slots
	Remaining         uint64
	ResetAfterSeconds float64 `json:"reset_after_seconds"`
}

type statusJSON struct {
	LimitStatus
	Remaining64 uint64 `json:"remaining_64"`
	Counted     struct {
		Name    string
		Limit   uint64
		Limit64 uint64 `json:"limit_64"`
	} `json:"limit"`
}

func limitStatuses(statuses []statusJSON) (limits []LimitStatus) {
	for _, s := range statuses {
		s.Name, s.Limit = s.Counted.Name, max(s.Counted.Limit, s.Counted.Limit64)
		s.Remaining = max(s.Remaining, s.Remaining64)
		limits = append(limits, s.LimitStatus)
	}
	return limits
}
