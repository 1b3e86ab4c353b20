package tollgate

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"
	"sync"
)

// hitsMax is the largest cost that Tollgate accepts.
const hitsMax = 1 << 53

// Usage is what a request consumed, in tokens or other units. Its total is Input plus Output.
type Usage struct {
	Input      int64  `json:"input,omitempty"`
	Output     int64  `json:"output,omitempty"`
	CacheRead  int64  `json:"cache_read,omitempty"`  // a part of Input
	CacheWrite int64  `json:"cache_write,omitempty"` // a part of Input
	Reasoning  int64  `json:"reasoning,omitempty"`   // a part of Output
	Model      string `json:"model,omitempty"`
}

// SetUsage reports the request's whole usage so far, for limits that charge by it. Negative numbers
// count as 0. Any goroutine may call it until the request ends.
func (d *Decision) SetUsage(u Usage) {
	for _, count := range []*int64{&u.Input, &u.Output, &u.CacheRead, &u.CacheWrite, &u.Reasoning} {
		*count = clampHits(*count)
	}
	d.hold.edit(func(s *settlement) { s.Usage = &u })
}

// SetValue reports a part of the response that a cost reads, by "body:/POINTER", "header:NAME" or
// "trailer:NAME". The middleware finds headers and trailers by itself.
func (d *Decision) SetValue(name, value string) {
	if !strings.HasPrefix(name, "body:") {
		name = strings.ToLower(name)
	}
	d.hold.edit(func(s *settlement) {
		if slices.Contains(d.hold.reads, name) {
			s.Values[name] = value
		}
	})
}

// SetStatus reports the response's HTTP status in [Client.Guard]. The default is 200, or 500 after
// a failure. A failure with a status below 400 is charged as one that had sent output.
func (d *Decision) SetStatus(status int) {
	d.hold.edit(func(s *settlement) { s.Status = status })
}

type end string

const (
	endComplete   end = "complete"
	endFailed     end = "failed"
	endCancelled  end = "cancelled"
	endNotStarted end = "not_started"
)

// A hold is the slots and estimates of a running request.
type hold struct {
	id     string
	ticket Secret
	reads  []string

	mu         sync.Mutex
	settlement settlement
}

type settlement struct {
	Ticket string            `json:"ticket"`
	End    end               `json:"end"`
	Status int               `json:"status,omitempty"`
	Usage  *Usage            `json:"usage,omitempty"`
	Values map[string]string `json:"values,omitempty"`
}

// edit does nothing, and returns false, if the request has no hold or is settled.
func (h *hold) edit(change func(*settlement)) bool {
	if h == nil {
		return false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.settlement.End != "" {
		return false
	}
	if h.settlement.Values == nil {
		h.settlement.Values = map[string]string{}
	}
	change(&h.settlement)
	return true
}

// readResponse adds what the handler has not reported itself.
func (h *hold) readResponse(status int, header http.Header) {
	h.edit(func(s *settlement) {
		s.Status = cmp.Or(s.Status, status)
		for _, read := range h.reads {
			kind, name, _ := strings.Cut(read, ":")
			if _, isSet := s.Values[read]; isSet || kind != "header" && kind != "trailer" {
				continue
			}
			for key, lines := range header {
				if kind == "trailer" {
					key = strings.TrimPrefix(key, http.TrailerPrefix)
				}
				if strings.EqualFold(key, name) && len(lines) > 0 {
					s.Values[read] = strings.Join(lines, ", ")
				}
			}
		}
	})
}

func (c *Client) settle(ctx context.Context, h *hold, end end) {
	if !h.edit(func(s *settlement) { s.End = end }) {
		return
	}
	body := h.settlement
	body.Ticket = h.ticket.Reveal()
	if body.Status < 100 || body.Status > 599 {
		body.Status = 0 // net/http allows more than RFC 9110 §15
	}
	c.renewer.remove(h.id)
	c.outbox.settle(ctx, call{path: "/v1/authorize/settle", body: &body})
}

// clampHits keeps a wrong number from failing a settlement, which would leave its slots taken.
func clampHits(hits int64) int64 { return min(max(hits, 0), hitsMax) }
