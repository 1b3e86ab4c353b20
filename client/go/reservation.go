package tollgate

import (
	"cmp"
	"context"
	"sync/atomic"
)

// holdSeconds is the term of an extension, and so how long a crash leaves hits held.
const holdSeconds = 25

// A Reservation holds hits or slots while the work of [Client.Reserve] runs.
type Reservation struct {
	Result
	cost atomic.Pointer[int64]
}

// SetCost sets the hits to spend, even if the work fails afterwards. A negative cost is ignored.
// Any goroutine may call it until the work returns.
func (r *Reservation) SetCost(hits int64) {
	if hits >= 0 {
		r.cost.Store(new(min(hits, hitsMax)))
	}
}

// Reserve holds the check's hits and, if the result has Proceed, runs work and returns its error.
// The reservation lasts while work runs. It then spends the cost from [Reservation.SetCost].
// Without one, it spends the reserved hits, or nothing if work returns an error or panics.
func (c *Client) Reserve(
	ctx context.Context, check Check, work func(context.Context, *Reservation) error,
) (Result, error) {
	var reservation Reservation
	h := &hold{isReservation: true, report: reservation.settlement}
	decided := make(chan error)
	c.busy.Add(1)
	// The call outlasts ctx, because only its response has the ID that frees the hits.
	go func() {
		defer c.busy.Add(-1)
		body := object{"hold_for_seconds": holdSeconds, "idempotency_key": randomID()}
		result, err := c.decide(context.WithoutCancel(ctx), call{path: "/v1/reserve"}, check, body)
		if reservation.Result, h.id = result, result.reservation.Reveal(); h.id != "" {
			c.keep(h)
		}
		select {
		case decided <- err:
		case <-ctx.Done():
			c.release(ctx, h)
		}
	}()
	var err error
	select {
	case err = <-decided:
		defer c.release(ctx, h)
	case <-ctx.Done():
	}
	if c.closed.Load() {
		err = ErrClosed
	}
	if err = cmp.Or(ctx.Err(), err); err != nil {
		return unavailableResult(err), err
	}
	if reservation.Proceed {
		if err = work(ctx, &reservation); err == nil {
			reservation.cost.CompareAndSwap(nil, new(cmp.Or(check.Hits, 1)))
		}
	}
	return reservation.Result, err
}

// settlement is safe to repeat after its idempotency key has expired: a reservation ends once.
func (r *Reservation) settlement() call {
	path, body := "/v1/cancel", object{"reservation": r.reservation.Reveal(), "idempotency_key": randomID()}
	if cost := r.cost.Load(); cost != nil {
		path, body["hits"] = "/v1/commit", *cost
	}
	return call{path: path, body: body, timeoutMax: idempotencyWindow}
}
