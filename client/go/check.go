package tollgate

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"strings"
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
	Outcome           Outcome `json:"verdict"`
	RetryAfterSeconds float64 `json:"retry_after_seconds"` // until a denied check would be allowed
	ExceedsLimit      bool    `json:"exceeds_limit"`       // a limit never allows so many hits
	Cause             error   `json:"-"`                   // why the outcome is Unavailable

	Proceed  bool          // the outcome is Allowed, or the check failed open
	Statuses []LimitStatus // in the order of Check.Limits
	Response Response      // a 429 or 503 to send; with Proceed, only rate-limit headers

	reservation Secret
}

// Check spends hits if every limit allows them. Do the work only if the result has Proceed.
func (c *Client) Check(ctx context.Context, check Check) (Result, error) {
	c.busy.Add(1)
	defer c.busy.Add(-1)
	a := c.session.begin()
	body := object{"idempotency_key": fmt.Sprintf("call:%s:%d:%d", a.Session, a.Sequence, a.Oldest)}
	var inDoubt bool
	result, err := c.decide(ctx, call{path: "/v1/check", onDoubt: func() { inDoubt = true }}, check, body)
	c.endCall(a.Sequence, inDoubt && !result.Proceed)
	return result, err
}

func (c *Client) decide(ctx context.Context, ask call, check Check, body object) (Result, error) {
	body["hits"] = cmp.Or(check.Hits, 1)
	body["subject"] = object{"limits": check.Limits}
	var result Result
	ask.body, ask.timeoutMax, ask.read = body, idempotencyWindow, result.read
	cause := c.nodes.do(ctx, ask)
	if cause == nil {
		return result, nil
	}
	result = unavailableResult(cause)
	err := c.nodes.reportOutage(cause)
	if err == nil && check.FailOpen {
		result.Proceed, result.Response = true, Response{Status: http.StatusOK}
	}
	return result, err
}

func unavailableResult(cause error) Result {
	return Result{Outcome: Unavailable, Response: unavailableResponse(), Cause: cause}
}

type resultJSON struct {
	Result
	Statuses    []statusJSON
	Decision    *resultJSON // a reservation has its verdict here
	Reservation Secret
}

func (result *Result) read(r reply) error {
	var body resultJSON
	err := json.Unmarshal(r.body, &body)
	verdict := cmp.Or(body.Decision, &body)
	*result = verdict.Result
	result.Proceed = result.Outcome == Allowed && r.status == http.StatusOK
	if err != nil || !result.Proceed && result.Outcome != Denied {
		return errMalformed
	}
	result.Statuses, result.reservation = limitStatuses(verdict.Statuses), body.Reservation
	headers := joinHeaders(r.header)
	maps.DeleteFunc(headers, func(name, _ string) bool {
		return !strings.Contains(name, "ratelimit") && name != "retry-after" && name != "x-should-retry"
	})
	result.Response = Response{Status: http.StatusOK, Headers: headers}
	if !result.Proceed {
		headers["content-type"] = "application/json"
		result.Response.Status = http.StatusTooManyRequests
		result.Response.Body = `{"error":"rate_limited","message":"too many requests"}`
	}
	return nil
}
