package tollgate

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"
)

const (
	// queuedMax bounds the memory that a long outage takes.
	queuedMax = 10_000
	// batchMax is the server's bound on the holds or sequences of one call.
	batchMax = 64
	// redeliveryPause is short, because slots stay taken until their settlement arrives.
	redeliveryPause = 200 * time.Millisecond
)

// An outbox repeats settlements and abandons until Tollgate takes them. Its goroutine runs only
// while there are any.
type outbox struct {
	nodes   *nodes
	session *session

	mu      sync.Mutex
	queue   []*report
	batch   *report // the queued abandon that may take more sequences
	queued  int     // settlements and sequences, including those that run is sending
	sending int     // settlements in their first try
	running bool
	changed *sync.Cond
}

// A report is either a settlement's call, or sequences to abandon.
type report struct {
	call      call
	sequences []uint64
}

func newOutbox(nodes *nodes, session *session) *outbox {
	o := &outbox{nodes: nodes, session: session}
	o.changed = sync.NewCond(&o.mu)
	return o
}

// settle waits for the first try, so that the caller's next request finds its slot free.
func (o *outbox) settle(ctx context.Context, c call) {
	o.update(func() { o.sending++ })
	defer o.update(func() { o.sending-- })
	if r := (&report{call: c}); !o.send(context.WithoutCancel(ctx), r) {
		o.enqueue(func() { o.queue = append(o.queue, r) })
	}
}

func (o *outbox) abandon(sequence uint64) {
	isQueued := o.enqueue(func() {
		if o.batch == nil || len(o.batch.sequences) == batchMax {
			o.batch = &report{}
			o.queue = append(o.queue, o.batch)
		}
		o.batch.sequences = append(o.batch.sequences, sequence)
	})
	if !isQueued {
		o.session.end(sequence)
	}
}

// enqueue runs add under the lock, if there is room.
func (o *outbox) enqueue(add func()) (hasRoom bool) {
	o.update(func() {
		if hasRoom = o.queued < queuedMax; !hasRoom {
			return
		}
		add()
		o.queued++
		if !o.running {
			o.running = true
			go o.run()
		}
	})
	if !hasRoom {
		o.nodes.onError(fmt.Errorf("tollgate: dropped a settlement, because %d are waiting; "+
			"its request may be charged wrongly. Check `tollgate status`", queuedMax))
	}
	return hasRoom
}

func (o *outbox) run() {
	for r := o.next(); r != nil; r = o.next() {
		if o.send(o.nodes.lifetime, r) {
			o.session.end(r.sequences...)
			o.update(func() { o.queued -= max(len(r.sequences), 1) })
			continue
		}
		// The others may concern groups that have a leader.
		o.update(func() { o.queue = append(o.queue, r) })
		sleep(o.nodes.lifetime, redeliveryPause+rand.N(redeliveryPause))
	}
}

func (o *outbox) next() *report {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.running = len(o.queue) > 0 && o.nodes.lifetime.Err() == nil; !o.running {
		return nil
	}
	r := o.queue[0]
	o.queue = o.queue[1:]
	if r == o.batch {
		o.batch = nil
	}
	return r
}

// send returns false if the report must be repeated.
func (o *outbox) send(ctx context.Context, r *report) bool {
	c := r.call
	if r.sequences != nil {
		c.path = "/v1/authorize/abandon"
		c.body = map[string]any{"session": o.session.id.Reveal(), "sequences": r.sequences}
	}
	c.read = readAcknowledgement
	err := o.nodes.do(ctx, c)
	if err != nil && ctx.Err() == nil {
		o.nodes.onError(err)
	}
	return err == nil || isFinal(err)
}

func (o *outbox) flush(timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(o.nodes.lifetime, timeout)
	defer cancel()
	context.AfterFunc(ctx, func() { o.update(func() {}) })
	o.mu.Lock()
	defer o.mu.Unlock()
	for o.queued+o.sending > 0 {
		if ctx.Err() != nil {
			return fmt.Errorf("%w: closed with %d settlements undelivered; "+
				"their requests may be charged wrongly", ErrUnavailable, o.queued+o.sending)
		}
		o.changed.Wait()
	}
	return nil
}

// update runs change under the lock, and wakes flush.
func (o *outbox) update(change func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	change()
	o.changed.Broadcast()
}
