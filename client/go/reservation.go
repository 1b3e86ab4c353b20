package tollgate

import (
	"cmp"
	"context"
	"sync/atomic"
)

const (
	reservePath = "/v1/reserve"
	// holdSeconds is the term of an extension, and so how long a crash leaves hits held.
	holdSeconds = 25
)

// A Reservation holds hits or slots while the work of [Client.Reserve] runs.
type Reservation struct {
	Result
	cost atomic.Pointer[int64]
}

// SetCost sets the hits to spend, even if the work fails afterwards. A negative cost counts as 0.
// Any goroutine may call it until the work returns.
func (r *Reservation) SetCost(hits int64) {
	hits = clampHits(hits)
	r.cost.Store(&hits)
}

// Reserve holds the check's hits and, if the result has Proceed, runs work and returns its error.
// The reservation lasts while work runs. It then spends the cost from [Reservation.SetCost].
// Without one, it spends the reserved hits, or nothing if work returns an error or panics.
func (c *Client) Reserve(
	ctx context.Context, check Check, work func(context.Context, *Reservation) error,
) (Result, error) {
	body := checkJSON{HoldFor: holdSeconds, IdempotencyKey: randomID()}
	result, err := c.decide(ctx, reservePath, check, body)
	if !result.Proceed {
		return result, err
	}
	reservation := &Reservation{Result: result}
	if id := result.reservation.Reveal(); id != "" {
		// The work may outlast ctx.
		extending, stop := context.WithCancel(c.nodes.lifetime)
		go c.extend(extending, id)
		defer func() {
			stop()
			c.endReservation(ctx, id, reservation.cost.Load())
		}()
	}
	if err = work(ctx, reservation); err == nil {
		reserved := cmp.Or(check.Hits, 1)
		reservation.cost.CompareAndSwap(nil, &reserved)
	}
	return result, err
}

func (c *Client) extend(ctx context.Context, id string) {
	for sleep(ctx, c.renewer.interval) {
		err := c.nodes.do(ctx, call{
			path:       "/v1/extend",
			body:       map[string]any{"reservation": id},
			timeoutMax: renewInterval,
			read:       readAcknowledgement,
		})
		if err != nil && ctx.Err() == nil {
			c.nodes.onError(err)
		}
		if isFinal(err) {
			return
		}
	}
}

// endReservation is safe to repeat after its idempotency key has expired: a reservation ends once.
func (c *Client) endReservation(ctx context.Context, id string, cost *int64) {
	path := "/v1/cancel"
	body := map[string]any{"reservation": id, "idempotency_key": randomID()}
	if cost != nil {
		path = "/v1/commit"
		body["hits"] = *cost
	}
	c.outbox.settle(ctx, call{path: path, body: body, timeoutMax: idempotencyWindow})
}
