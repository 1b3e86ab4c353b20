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
// replaces an earlier report of it. Any goroutine may call it until the request ends.
func (d *Decision) SetUsage(u Usage) {
	if min(u.Input, u.Output) < 0 && max(u.Input, u.Output) <= 0 {
		return // a usage of 0 would make the request free
	}
	latest := func(now, before int64) int64 { return cmp.Or(min(max(now, 0), hitsMax), before) }
	for ; d != nil; d = d.outer {
		d.edit(func(r *report) {
			old := cmp.Or(r.Usage, &Usage{})
			r.Usage = &Usage{
				latest(u.Input, old.Input), latest(u.Output, old.Output),
				latest(u.CacheRead, old.CacheRead), latest(u.CacheWrite, old.CacheWrite),
				latest(u.Reasoning, old.Reasoning), cmp.Or(shorten(u.Model), old.Model),
			}
		})
	}
}

// SetValue reports a part of the response that a cost reads, by "body:/POINTER", "header:NAME" or
// "trailer:NAME". The middleware finds headers and trailers by itself.
func (d *Decision) SetValue(name, value string) {
	if !strings.HasPrefix(name, "body:") {
		name = strings.ToLower(name)
	}
	for ; d != nil; d = d.outer {
		d.edit(func(r *report) {
			if slices.Contains(d.hold.Reads, name) {
				r.Values[name] = shorten(value)
			}
		})
	}
}

// SetStatus reports the response's HTTP status in [Client.Guard]. The default is 200, or 500 after
// a failure. A failure with a status below 400 is charged as one that had sent output.
func (d *Decision) SetStatus(status int) { d.edit(func(r *report) { r.Status = status }) }

// A report says how a request with a hold has ended.
type report struct {
	Ticket string            `json:"ticket"`
	End    string            `json:"end"`
	Status int               `json:"status,omitempty"`
	Usage  *Usage            `json:"usage,omitempty"`
	Values map[string]string `json:"values,omitempty"`
}

func (d *Decision) edit(change func(*report)) {
	if d.hold != nil {
		d.mu.Lock()
		defer d.mu.Unlock()
		change(&d.report)
	}
}

// setEnd keeps the status and the values that the handler has reported itself.
func (d *Decision) setEnd(end string, status int, header http.Header) {
	d.edit(func(r *report) {
		r.End, r.Status = end, cmp.Or(r.Status, status)
		headers := joinHeaders(header)
		for _, read := range d.hold.Reads {
			// In lower case, http.TrailerPrefix is "trailer:".
			_, name, _ := strings.Cut(read, ":")
			if value := cmp.Or(r.Values[read], headers[read], headers[name]); value != "" {
				r.Values[read] = shorten(value)
			}
		}
	})
}

// leave settles the request after its last user.
func (d *Decision) leave() {
	if d.users.Add(-1) == 0 {
		d.settle()
	}
}

func (d *Decision) settlement() call {
	d.mu.Lock()
	defer d.mu.Unlock()
	body := d.report
	body.Ticket, body.Values = d.hold.Ticket.Reveal(), maps.Clone(body.Values)
	if body.Status < 100 || body.Status > 599 {
		body.Status = 0 // net/http allows more than RFC 9110 §15
	}
	return call{path: "/v1/authorize/settle", body: body}
}

func shorten(value string) string { return value[:min(len(value), valueBytesMax)] }
