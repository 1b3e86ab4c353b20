package tollgate

import (
	"cmp"
	"context"
	"fmt"
	"time"
)

// Authorize verifies a request's credentials, applies its route's policies, and charges its limits.
// A route with a concurrency limit, a queue or a cost from the response needs [Client.Guard].
//
// The decision is never nil: with an error, it is Unavailable.
func (c *Client) Authorize(ctx context.Context, request Request) (*Decision, error) {
	return c.authorize(ctx, request, false, "")
}

// Guard is like [Client.Authorize], and runs work if the request is allowed. It waits for the
// request's turn in a queue, holds its slots while work runs, and settles it even after a panic.
// It returns the error of work, which marks the request as failed.
func (c *Client) Guard(
	ctx context.Context, request Request, work func(context.Context, *Decision) error,
) (*Decision, error) {
	s := c.newScope(ctx, nil)
	defer s.leave()
	decision, err := s.admit(request, "")
	if !decision.Allowed() {
		return decision, err
	}
	end := "failed"
	defer func() { s.setEnd(end, 0, nil) }()
	if err = work(NewContext(ctx, decision), decision); err == nil {
		end = "complete"
	} else if ctx.Err() != nil {
		end = "cancelled"
	}
	return decision, err
}

// admit returns when the request has started, or is refused.
func (s *scope) admit(request Request, counted string) (*Decision, error) {
	c := s.client
	c.busy.Add(1)
	d, err := c.authorize(s.ctx, request, true, counted)
	s.decision, d.scope = d, s
	if d.ticket.Reveal() != "" {
		s.hold.id, s.hold.report = cmp.Or(d.hold, &holdJSON{}).ID, s.settlement
		c.keep(&s.hold)
	}
	c.busy.Add(-1)
	if !d.Allowed() {
		return d, err
	}
	if d.delay > 0 {
		queued, cancel := context.WithCancel(s.ctx)
		defer cancel()
		defer context.AfterFunc(c.nodes.lifetime, cancel)()
		sleep(queued, d.delay)
	}
	return s.start()
}

func (c *Client) authorize(
	ctx context.Context, request Request, isScoped bool, counted string,
) (d *Decision, err error) {
	c.busy.Add(1)
	defer c.busy.Add(-1)
	if c.closed.Load() {
		return unavailable(ErrClosed), ErrClosed
	}
	request.IP = plainIP(request.IP)
	headers := joinHeaders(request.Header)
	body := authorizeJSON{request, request.Path, "", headers, isScoped, isScoped, counted, c.session.begin()}
	if request.Route == "" {
		body.Other = request.mountedPath
	}
	var inDoubt bool
	defer func() { c.endCall(body.Attempt.Sequence, inDoubt && !d.Allowed()) }()
	err = c.nodes.do(ctx, call{
		path:    "/v1/authorize",
		body:    &body,
		onDoubt: func() { inDoubt, body.Attempt.IsRetry = true, true },
		read: func(r reply) error {
			var j decisionJSON
			if r.decode(&j) != nil || !j.isWellFormed() {
				return errMalformed
			}
			d, inDoubt = &j.Decision, inDoubt || j.InDoubt
			d.Identity, d.Statuses = *cmp.Or(j.Identity, &Identity{}), limitStatuses(j.Statuses)
			if d.Allowed() && isScoped {
				d.hold, d.delay = j.Hold, time.Duration(j.Delay*float64(time.Second))
				d.counted, d.ticket = j.Counted, j.RefundTicket
				if j.Hold != nil {
					d.ticket = j.Hold.Ticket
				}
			} else if d.Outcome == Unavailable && j.Retryable {
				body.Attempt.IsRetry = true
				return undecided(d)
			}
			return nil
		},
	})
	switch {
	case d == nil:
		d = unavailable(err)
	case d.Allowed() && c.closed.Load():
		// The process is about to exit, so the request must not be charged.
		d, err, inDoubt = unavailable(ErrClosed), ErrClosed, true
	case err == nil && d.Outcome == Unavailable:
		err = fmt.Errorf("%w: %w", ErrUnavailable, undecided(d))
	}
	d.Cause = err
	return d, c.nodes.reportOutage(err)
}

func unavailable(cause error) *Decision {
	return &Decision{Outcome: Unavailable, Response: unavailableResponse(), Cause: cause}
}

func undecided(d *Decision) error {
	advice := "check `tollgate status`"
	if d.Reason == "end_not_reported" {
		advice = "use Protect or Guard instead of Authorize"
	}
	return fmt.Errorf("no decision for route %q: %s; %s", d.Route, d.Reason, advice)
}

type authorizeJSON struct {
	Request
	Path    string            `json:"path,omitempty"`
	Other   string            `json:"other_path,omitempty"`
	Headers map[string]string `json:"headers,omitempty"`
	CanHold bool              `json:"can_hold,omitempty"`
	CanWait bool              `json:"can_wait,omitempty"`
	Counted string            `json:"counted,omitempty"`
	Attempt attempt           `json:"attempt"`
}

type decisionJSON struct {
	Decision
	Identity     *Identity
	Statuses     []statusJSON
	Hold         *holdJSON
	Retryable    bool
	Counted      string
	RefundTicket Secret  `json:"refund_ticket"`
	InDoubt      bool    `json:"in_doubt"`
	Delay        float64 `json:"delay_seconds"`
}

type holdJSON struct {
	ID     string
	Ticket Secret
	Reads  []string
}

func (j *decisionJSON) isWellFormed() bool {
	if j.Response.Status < 200 || j.Response.Status > 599 {
		return false
	}
	if j.Outcome == Allowed {
		return j.Identity != nil && (j.Hold == nil || j.Hold.Ticket.Reveal() != "")
	}
	return j.Outcome == Denied || j.Outcome == Unavailable
}
