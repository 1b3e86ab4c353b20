package tollgate

import (
	"cmp"
	"maps"
	"net/http"
	"slices"
	"strings"
)

const (
	// hitsMax is the largest cost that Tollgate accepts.
	hitsMax = 1 << 53
	// valueBytesMax keeps a huge value from failing a settlement, which would leave its slots taken.
	valueBytesMax = 16 << 10
)

// Usage is what a request consumed, in tokens or other units. Its total is Input plus Output.
type Usage struct {
	Input      int64  `json:"input,omitempty"`
	Output     int64  `json:"output,omitempty"`
	CacheRead  int64  `json:"cache_read,omitempty"`  // a part of Input
	CacheWrite int64  `json:"cache_write,omitempty"` // a part of Input
	Reasoning  int64  `json:"reasoning,omitempty"`   // a part of Output
	Model      string `json:"model,omitempty"`
}

// SetUsage reports the request's usage so far, for limits that charge by it. Each positive number
// replaces an earlier report of it. Any goroutine may call it until the request is settled; see
// [Decision.Keep].
func (d *Decision) SetUsage(u Usage) {
	if min(u.Input, u.Output) < 0 && max(u.Input, u.Output) <= 0 {
		return // a usage of 0 would make the request free
	}
	latest := func(now, before int64) int64 { return cmp.Or(min(max(now, 0), hitsMax), before) }
	d.edit(func(s *scope) {
		s.served = true
		old := cmp.Or(s.report.Usage, &Usage{})
		s.report.Usage = &Usage{
			latest(u.Input, old.Input), latest(u.Output, old.Output),
			latest(u.CacheRead, old.CacheRead), latest(u.CacheWrite, old.CacheWrite),
			latest(u.Reasoning, old.Reasoning), cmp.Or(shorten(u.Model), old.Model),
		}
	})
}

// SetValue reports a part of the response that a cost reads, by "body:/POINTER", "header:NAME" or
// "trailer:NAME". The middleware finds headers and trailers by itself.
func (d *Decision) SetValue(name, value string) {
	if !strings.HasPrefix(name, "body:") {
		name = strings.ToLower(name)
	}
	d.edit(func(s *scope) {
		if h := s.decision.hold; h != nil && slices.Contains(h.Reads, name) {
			s.report.Values[name], s.served = shorten(value), true
		}
	})
}

// SetStatus reports the response's HTTP status in [Client.Guard]. The default is 200, or 500 after
// a failure. A failure with a status below 400 is charged as one that had sent output.
func (d *Decision) SetStatus(status int) { d.edit(func(s *scope) { s.report.Status = status }) }

// A report says how a request with a hold has ended.
type report struct {
	Ticket string            `json:"ticket"`
	End    string            `json:"end"`
	Status int               `json:"status,omitempty"`
	Usage  *Usage            `json:"usage,omitempty"`
	Values map[string]string `json:"values,omitempty"`
}

// edit changes every scope of the request. A decision from Authorize or from a test has none.
func (d *Decision) edit(change func(*scope)) {
	if d == nil || d.scope == nil {
		return
	}
	var isLate bool
	d.scope.each(func(s *scope) {
		isLate = isLate || (s.settled || s.users == 0) && s.decision.hold != nil
		change(s)
	})
	if isLate {
		d.scope.client.nodes.onError(&Error{Status: http.StatusConflict, Code: "late_report",
			Message: "the request is already settled, so its later work has no slot and is not charged; " +
				"call Decision.Keep before the response ends, or put Protect inside http.TimeoutHandler"})
	}
}

// setEnd keeps the status and the values that the handler has reported itself.
func (s *scope) setEnd(end string, status int, header http.Header) {
	if s.decision.hold == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	r := &s.report
	r.End, r.Status = end, cmp.Or(r.Status, status)
	headers := joinHeaders(header)
	for _, read := range s.decision.hold.Reads {
		// In lower case, http.TrailerPrefix is "trailer:".
		_, name, _ := strings.Cut(read, ":")
		if value := cmp.Or(r.Values[read], headers[read], headers[name]); value != "" {
			r.Values[read] = shorten(value)
		}
	}
}

func (s *scope) settlement() call {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.settled = true
	body := s.report
	if !s.hasWorked() {
		body = report{End: "not_started"}
	} else if s.decision.hold == nil {
		return call{}
	}
	body.Ticket, body.Values = s.decision.ticket.Reveal(), maps.Clone(body.Values)
	if body.Status < 100 || body.Status > 599 {
		body.Status = 0 // net/http allows more than RFC 9110 §15
	}
	return call{path: "/v1/authorize/settle", body: body}
}

func shorten(value string) string { return value[:min(len(value), valueBytesMax)] }
