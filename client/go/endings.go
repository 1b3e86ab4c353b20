package tollgate

import (
	"context"
	"hash/maphash"
	"sync"
	"time"
)

// endingWaitMax covers a settlement. A handler that runs on for longer still has its slot.
const endingWaitMax = 250 * time.Millisecond

// endings makes a caller's next request wait for the settlement of its last one. Most responses end
// only after the middleware has settled them, but one of known length can end before.
type endings struct {
	byCaller sync.Map // of context.Context
}

// A caller is a guess at who sent a request, so that other callers need not wait.
type caller uint64

var callerSeed = maphash.MakeSeed()

func callerOf(r Request) caller {
	ip := parseIP(r.IP).As16()
	credentials := r.Header.Get("Authorization") + r.Header.Get("X-Api-Key")
	return caller(maphash.Bytes(callerSeed, ip[:]) ^ maphash.String(callerSeed, credentials))
}

func (e *endings) begin(c caller) (settled func()) {
	ending, cancel := context.WithTimeout(context.Background(), endingWaitMax)
	e.byCaller.Store(c, ending)
	return func() {
		e.byCaller.CompareAndDelete(c, ending)
		cancel()
	}
}

func (e *endings) wait(c caller) {
	if ending, ok := e.byCaller.Load(c); ok {
		<-ending.(context.Context).Done()
	}
}
