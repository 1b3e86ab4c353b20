package tollgate

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"
)

const (
	// renewInterval lets several renewals fail within a hold's 25 seconds.
	renewInterval = 5 * time.Second
	// queuedMax bounds the memory that a long outage takes.
	queuedMax = 10_000
	// batchMax is the server's bound on the holds or sequences of one call.
	batchMax = 64
	// redeliveryPause is short, because slots stay taken until their settlement arrives.
	redeliveryPause = 200 * time.Millisecond
)

var errHoldLost = errors.New("tollgate: the hold of a running request expired or was released, " +
	"so another request may take its slot; check `tollgate status`")

// A hold is the slots or hits of a running request or reservation.
type hold struct {
	id            string // empty for a refund ticket, which needs no renewal
	isReservation bool
	report        func() call // returns the call that would end the hold now, if it needs one
	lost          atomic.Bool
}

// keep renews a hold until its release.
func (c *Client) keep(h *hold) {
	c.busy.Add(1)
	c.holds.Store(h, nil)
	c.startRenewing()
}

// release ends a hold once. It waits for the first try, so that the caller's next request finds its
// slot free.
func (c *Client) release(ctx context.Context, h *hold) {
	if _, isKept := c.holds.LoadAndDelete(h); !isKept {
		return
	}
	defer c.busy.Add(-1)
	if report := h.report(); report.path != "" && !c.send(context.WithoutCancel(ctx), report) {
		c.enqueue(func() bool { return c.send(c.nodes.lifetime, report) })
	}
}

// renewHolds makes its calls in parallel, so that slow ones cannot let other holds expire.
func (c *Client) renewHolds() {
	for sleep(c.nodes.lifetime, c.renewInterval) {
		var requests []*hold
		c.holds.Range(func(key, _ any) bool {
			switch h := key.(*hold); {
			case h.id == "", h.lost.Load():
			case h.isReservation:
				go c.renew([]*hold{h})
			default:
				requests = append(requests, h)
			}
			return true
		})
		for start := 0; start < len(requests); start += batchMax {
			go c.renew(requests[start:min(start+batchMax, len(requests))])
		}
	}
}

// renew takes one reservation, or a batch of requests.
func (c *Client) renew(holds []*hold) {
	var ids []string
	for _, h := range holds {
		ids = append(ids, h.id)
	}
	path, body := "/v1/authorize/renew", object{"holds": ids}
	if holds[0].isReservation {
		path, body = "/v1/extend", object{"reservation": ids[0]}
	}
	var response struct{ Lost []string }
	read := func(r reply) error { return r.decode(&response) }
	err := c.nodes.do(c.nodes.lifetime, call{path: path, body: body, timeoutMax: renewInterval, read: read})
	if holds[0].isReservation && isFinal(err) {
		response.Lost = ids
	} else if err != nil && !c.closed.Load() {
		c.nodes.onError(err)
	}
	for _, h := range holds {
		// Work that ended meanwhile has lost nothing.
		if _, isKept := c.holds.Load(h); isKept && slices.Contains(response.Lost, h.id) {
			h.lost.Store(true)
			c.nodes.onError(errHoldLost)
		}
	}
}

// send returns false if the report must be repeated.
func (c *Client) send(ctx context.Context, report call) (isDone bool) {
	err := c.nodes.do(ctx, report)
	if err != nil && ctx.Err() == nil {
		c.nodes.onError(err)
	}
	return err == nil || isFinal(err)
}

// enqueue repeats a report in the background until it is done. Reports take turns, because the next
// may concern a group that has a leader.
func (c *Client) enqueue(report func() (isDone bool)) (hasRoom bool) {
	if c.queued.Add(1) > queuedMax {
		c.queued.Add(-1)
		c.nodes.onError(fmt.Errorf("tollgate: dropped a settlement, because %d are waiting; "+
			"its request may be charged wrongly. Check `tollgate status`", queuedMax))
		return false
	}
	c.busy.Add(1)
	go func() {
		defer c.busy.Add(-1)
		defer c.queued.Add(-1)
		for isDone := false; !isDone; {
			c.turn <- struct{}{}
			isDone = report() || !sleep(c.nodes.lifetime, redeliveryPause+rand.N(redeliveryPause))
			<-c.turn
		}
	}()
	return true
}
