package tollgate

import (
	"errors"
	"sync"
	"time"
)

// renewInterval lets several renewals fail within a hold's 25 seconds.
const renewInterval = 5 * time.Second

var errHoldLost = errors.New("tollgate: the hold of a running request expired or was released, " +
	"so another request may take its slot; check `tollgate status`")

// A renewer keeps the holds of running requests. It is apart from the outbox, whose backlog must
// not delay it.
type renewer struct {
	nodes    *nodes
	interval time.Duration

	mu      sync.Mutex
	holds   map[string]bool
	running bool
}

func newRenewer(nodes *nodes) *renewer {
	return &renewer{nodes: nodes, interval: renewInterval, holds: map[string]bool{}}
}

func (r *renewer) add(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.holds[id] = true
	if !r.running {
		r.running = true
		go r.run()
	}
}

func (r *renewer) remove(id string) (wasHeld bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	wasHeld = r.holds[id]
	delete(r.holds, id)
	return wasHeld
}

func (r *renewer) run() {
	for sleep(r.nodes.lifetime, r.interval) {
		r.mu.Lock()
		ids := make([]string, 0, len(r.holds))
		for id := range r.holds {
			ids = append(ids, id)
		}
		r.running = len(ids) > 0
		r.mu.Unlock()
		if len(ids) == 0 {
			return
		}
		// In sequence, a few slow batches would let the others expire.
		for start := 0; start < len(ids); start += batchMax {
			go r.renew(ids[start:min(start+batchMax, len(ids))])
		}
	}
}

func (r *renewer) renew(ids []string) {
	var response struct{ Lost []string }
	err := r.nodes.do(r.nodes.lifetime, call{
		path:       "/v1/authorize/renew",
		body:       map[string]any{"holds": ids},
		timeoutMax: renewInterval,
		read:       func(r reply) error { return r.decode(&response) },
	})
	if err != nil && r.nodes.lifetime.Err() == nil {
		r.nodes.onError(err)
	}
	for _, id := range response.Lost {
		// A request that ended meanwhile has lost nothing.
		if r.remove(id) {
			r.nodes.onError(errHoldLost)
		}
	}
}
