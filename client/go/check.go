package tollgate

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"time"
)

// A Check asks for hits of named limits. A denial charges none of them.
type Check struct {
	Limits   []Limit
	Hits     int64 // 0 means 1
	FailOpen bool  // proceed during an outage; never after an error
}

// A Limit selects a counter of a limit in tollgate.yaml.
type Limit struct {
	Name   string            `json:"name"`
	Values map[string]string `json:"values,omitempty"` // one for each key of the limit's `by`
	Tier   string            `json:"tier,omitempty"`   // needs the permission `tiers`
	Hits   int64             `json:"hits,omitempty"`   // replaces Check.Hits; fixed in a reservation
}

// A Result is Tollgate's verdict on a [Check].
type Result struct {
	Outcome      Outcome
	Proceed      bool          // the outcome is Allowed, or the check failed open
	Limits       []LimitStatus // in the order of Check.Limits
	RetryAfter   time.Duration // the time until a denied check would be allowed
	ExceedsLimit bool          // no wait helps, because a limit never allows so many hits
	Response     Response      // a 429 or 503 to send; with Proceed, only rate-limit headers
	Cause        error         // why the outcome is Unavailable

	reservation Secret
}

// Check spends hits if every limit allows them. Do the work only if the result has Proceed.
func (c *Client) Check(ctx context.Context, check Check) (Result, error) {
	return c.decide(ctx, "/v1/check", check, checkJSON{IdempotencyKey: randomID()})
}

// Peek returns the result that [Client.Check] would, and spends nothing.
func (c *Client) Peek(ctx context.Context, check Check) (Result, error) {
	return c.decide(ctx, "/v1/peek", check, checkJSON{})
}

func (c *Client) decide(ctx context.Context, path string, check Check, body checkJSON) (Result, error) {
	body.Hits = check.Hits
	if len(check.Limits) == 1 && check.Limits[0].Hits == 0 {
		body.Subject.Limit = &check.Limits[0]
	} else {
		body.Subject.Limits = check.Limits
	}
	var result Result
	cause := c.nodes.do(ctx, call{
		path:       path,
		body:       &body,
		timeoutMax: idempotencyWindow,
		read: func(r reply) (err error) {
			result, err = readResult(r, path == reservePath)
			return err
		},
	})
	if cause == nil {
		return result, nil
	}
	err := c.nodes.reportOutage(cause)
	if err == nil && check.FailOpen {
		return Result{Proceed: true, Response: Response{Status: http.StatusOK}, Cause: cause}, nil
	}
	return Result{Response: unavailableResponse(), Cause: cause}, err
}

type checkJSON struct {
	Subject struct {
		Limit  *Limit  `json:"limit,omitempty"`
		Limits []Limit `json:"limits,omitempty"`
	} `json:"subject"`
	Hits           int64  `json:"hits,omitempty"`
	HoldFor        int    `json:"hold_for_seconds,omitempty"`
	IdempotencyKey string `json:"idempotency_key,omitempty"`
}

type resultJSON struct {
	Verdict      string       `json:"verdict"`
	Statuses     []statusJSON `json:"statuses"`
	RetryAfter   float64      `json:"retry_after_seconds"`
	ExceedsLimit bool         `json:"exceeds_limit"`
}

func readResult(r reply, isReservation bool) (Result, error) {
	var body struct {
		Decision    resultJSON `json:"decision"`
		Reservation Secret     `json:"reservation"`
	}
	var into any = &body.Decision
	if isReservation {
		into = &body
	}
	if json.Unmarshal(r.body, into) != nil {
		return Result{}, errMalformed
	}
	result := Result{
		Limits:       limitStatuses(body.Decision.Statuses),
		RetryAfter:   fromSeconds(body.Decision.RetryAfter),
		ExceedsLimit: body.Decision.ExceedsLimit,
		Response:     Response{Status: http.StatusOK, Header: rateLimitHeaders(r.header)},
		reservation:  body.Reservation,
	}
	switch {
	case body.Decision.Verdict == "allowed" && r.status == http.StatusOK:
		result.Outcome, result.Proceed = Allowed, true
	case body.Decision.Verdict == "denied":
		result.Outcome = Denied
		result.Response.Status = http.StatusTooManyRequests
		result.Response.Header.Set("Content-Type", "application/json")
		result.Response.Body = `{"error":"rate_limited","message":"too many requests"}`
	default:
		return Result{}, errMalformed
	}
	return result, nil
}

func rateLimitHeaders(all http.Header) http.Header {
	header := http.Header{}
	for name, values := range all {
		if strings.Contains(name, "Ratelimit") || name == "Retry-After" || name == "X-Should-Retry" {
			header[name] = values
		}
	}
	return header
}
