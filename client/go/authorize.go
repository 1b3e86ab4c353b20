package tollgate

import (
	"context"
	"fmt"
	"net/http"
)

// Authorize verifies a request's credentials, applies its route's policies, and charges its limits.
// A route with a concurrency limit, a queue or a cost from the response needs [Client.Guard].
//
// The decision is never nil: with an error, it is Unavailable.
func (c *Client) Authorize(ctx context.Context, request Request) (*Decision, error) {
	return c.authorize(ctx, request, false)
}

// Guard is like [Client.Authorize], and runs work if the request is allowed. It waits for the
// request's turn in a queue, holds its slots while work runs, and settles it even after a panic.
// It returns the error of work, which marks the request as failed.
func (c *Client) Guard(
	ctx context.Context, request Request, work func(context.Context, *Decision) error,
) (*Decision, error) {
	decision, err := c.admit(ctx, request)
	if !decision.Allowed() {
		return decision, err
	}
	end := endFailed
	defer func() { c.settle(ctx, decision.hold, end) }()
	if err = work(NewContext(ctx, decision), decision); err == nil {
		end = endComplete
	} else if ctx.Err() != nil {
		end = endCancelled
	}
	return decision, err
}

// admit returns when the request may start. The caller must settle an allowed one.
func (c *Client) admit(ctx context.Context, request Request) (*Decision, error) {
	decision, err := c.authorize(ctx, request, true)
	if decision.hold != nil {
		c.renewer.add(decision.hold.id)
	}
	if decision.delay > 0 && !sleep(ctx, decision.delay) {
		c.settle(ctx, decision.hold, endNotStarted)
		return &Decision{Response: unavailableResponse(), Cause: ctx.Err()}, ctx.Err()
	}
	return decision, err
}

func (c *Client) authorize(ctx context.Context, request Request, isScoped bool) (*Decision, error) {
	body := authorizeJSON{
		Route:         request.Route,
		Method:        request.Method,
		Scheme:        request.Scheme,
		Host:          request.Host,
		Path:          request.Path,
		Headers:       joinHeaders(request.Header),
		Certificate:   request.Certificate,
		Values:        request.Values,
		IncludeClaims: request.IncludeClaims,
		CanHold:       isScoped,
		CanWait:       isScoped,
		Attempt:       c.session.begin(),
	}
	if ip := parseIP(request.IP); ip.IsValid() {
		body.IP = ip.String()
	}
	var decision *Decision
	var inDoubt bool
	defer func() {
		if inDoubt && !decision.Allowed() {
			c.outbox.abandon(body.Attempt.Sequence)
		} else {
			c.session.end(body.Attempt.Sequence)
		}
	}()
	err := c.nodes.do(ctx, call{
		path:    "/v1/authorize",
		body:    &body,
		onDoubt: func() { inDoubt, body.Attempt.IsRetry = true, true },
		read: func(r reply) error {
			var response decisionJSON
			if r.decode(&response) != nil || !response.isWellFormed() {
				return errMalformed
			}
			inDoubt = inDoubt || response.InDoubt
			decision = response.decision()
			if decision.Outcome == Unavailable && response.Retryable {
				body.Attempt.IsRetry = true
				return undecided(decision)
			}
			return nil
		},
	})
	if decision == nil {
		decision = &Decision{Response: unavailableResponse()}
	} else if err == nil && decision.Outcome == Unavailable {
		err = fmt.Errorf("%w: %w", ErrUnavailable, undecided(decision))
	}
	decision.Cause = err
	return decision, c.nodes.reportOutage(err)
}

func undecided(d *Decision) error {
	advice := "check `tollgate status`"
	if d.Reason == "end_not_reported" {
		advice = "use Protect or Guard instead of Authorize"
	}
	return fmt.Errorf("no decision for route %q: %s; %s", d.Route, d.Reason, advice)
}

type authorizeJSON struct {
	Route         string            `json:"route,omitempty"`
	Method        string            `json:"method,omitempty"`
	Scheme        string            `json:"scheme,omitempty"`
	Host          string            `json:"host,omitempty"`
	Path          string            `json:"path,omitempty"`
	Headers       map[string]string `json:"headers,omitempty"`
	IP            string            `json:"ip,omitempty"`
	Certificate   string            `json:"certificate,omitempty"`
	Values        map[string]string `json:"values,omitempty"`
	IncludeClaims bool              `json:"include_claims,omitempty"`
	CanHold       bool              `json:"can_hold,omitempty"`
	CanWait       bool              `json:"can_wait,omitempty"`
	Attempt       attempt           `json:"attempt"`
}

type decisionJSON struct {
	Verdict  string       `json:"verdict"`
	Reason   string       `json:"reason"`
	Route    string       `json:"route"`
	ID       string       `json:"decision_id"`
	Identity *Identity    `json:"identity"`
	Statuses []statusJSON `json:"statuses"`
	Response struct {
		Status  int               `json:"status"`
		Headers map[string]string `json:"headers"`
		Body    string            `json:"body"`
	} `json:"response"`
	Hold *struct {
		ID     string   `json:"id"`
		Ticket Secret   `json:"ticket"`
		Reads  []string `json:"reads"`
	} `json:"hold"`
	Delay     float64 `json:"delay_seconds"`
	Retryable bool    `json:"retryable"`
	InDoubt   bool    `json:"in_doubt"`
}

func (j *decisionJSON) isWellFormed() bool {
	if j.Response.Status < 200 || j.Response.Status > 599 {
		return false
	}
	if j.Verdict == "allowed" {
		return j.Identity != nil && (j.Hold == nil || j.Hold.Ticket.Reveal() != "")
	}
	return j.Verdict == "denied" || j.Verdict == "unavailable"
}

func (j *decisionJSON) decision() *Decision {
	header := make(http.Header, len(j.Response.Headers))
	for name, value := range j.Response.Headers {
		header.Set(name, value)
	}
	d := &Decision{
		Response: Response{j.Response.Status, header, j.Response.Body},
		Limits:   limitStatuses(j.Statuses),
		Reason:   j.Reason,
		Route:    j.Route,
		ID:       j.ID,
	}
	if j.Identity != nil {
		d.Identity = *j.Identity
	}
	switch j.Verdict {
	case "denied":
		d.Outcome = Denied
	case "allowed":
		d.Outcome = Allowed
		d.delay = fromSeconds(j.Delay)
		if j.Hold != nil {
			d.hold = &hold{id: j.Hold.ID, ticket: j.Hold.Ticket, reads: j.Hold.Reads}
		}
	}
	return d
}
