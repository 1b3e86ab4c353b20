package tollgate

import (
	"cmp"
	"context"
	"encoding/json"
	"math"
	"net/http"
	"net/url"
	"time"
)

// An Admin makes the calls of a billing backend. It is safe for concurrent use, and its retries
// count once. A rejected call returns an [*Error], and an outage matches [ErrUnavailable].
type Admin struct{ nodes *nodes }

// NewAdmin returns a client of the admin listener, by default at http://127.0.0.1:6070. Give it a
// token with the role `billing`, by [WithToken]. It does not read the environment.
func NewAdmin(options ...Option) (*Admin, error) {
	nodes, err := newNodes(config{
		endpoints: []string{"http://127.0.0.1:6070"},
		timeout:   10 * time.Second,
		bytesMax:  16 << 20,
	}, options)
	if err != nil {
		return nil, err
	}
	return &Admin{nodes}, nil
}

// Close releases the connections, and returns nil.
func (a *Admin) Close() error {
	a.nodes.close()
	return nil
}

// UpsertClient creates or changes a customer's record. Read its Warnings: an unknown tier is one.
func (a *Admin) UpsertClient(ctx context.Context, name string, change ClientChange) (ClientRecord, error) {
	c := call{method: http.MethodPut, path: "/v1/clients/" + url.PathEscape(name), body: change}
	response, err := fetch[struct{ After ClientRecord }](ctx, a, c, "after")
	return response.After, err
}

// CreateKey issues an API key.
func (a *Admin) CreateKey(ctx context.Context, request KeyRequest) (IssuedKey, error) {
	request.IdempotencyKey = cmp.Or(request.IdempotencyKey, randomID())
	body := struct {
		KeyRequest
		Expires int64 `json:"expires_seconds,omitempty"`
	}{request, wholeSeconds(request.ExpiresIn)}
	return fetch[IssuedKey](ctx, a, call{path: "/v1/keys", body: body}, "key")
}

// RotateKey gives an API key a new secret.
func (a *Admin) RotateKey(ctx context.Context, id string, rotation Rotation) (IssuedKey, error) {
	body := map[string]any{"idempotency_key": cmp.Or(rotation.IdempotencyKey, randomID())}
	if rotation.Overlap != nil {
		body["overlap_seconds"] = wholeSeconds(*rotation.Overlap)
	}
	c := call{path: "/v1/keys/" + url.PathEscape(id) + "/rotate", body: body}
	return fetch[IssuedKey](ctx, a, c, "key")
}

// RevokeKey invalidates an API key permanently.
func (a *Admin) RevokeKey(ctx context.Context, id string) error {
	body := map[string]any{"status": "revoked"}
	c := call{method: http.MethodPatch, path: "/v1/keys/" + url.PathEscape(id), body: body}
	_, err := fetch[struct{}](ctx, a, c, "after")
	return err
}

// ListKeys returns all API keys of a client, or of every client if the name is empty.
func (a *Admin) ListKeys(ctx context.Context, client string) ([]Key, error) {
	all, err := a.list(ctx, "/v1/keys", map[string]string{"client": client}, "keys")
	return all.Keys, err
}

// AddCredits tops up a limit that has `window: never`.
func (a *Admin) AddCredits(ctx context.Context, credits Credits) (Balance, error) {
	credits.ID = cmp.Or(credits.ID, randomID())
	return fetch[Balance](ctx, a, call{path: "/v1/credits", body: credits}, "balance")
}

// Usage returns all totals of metered limits that match the query.
func (a *Admin) Usage(ctx context.Context, q UsageQuery) (UsageReport, error) {
	filters := map[string]string{"client": q.Client, "name": q.Limit, "period": q.Period, "by": q.By}
	all, err := a.list(ctx, "/v1/usage/history", filters, "totals")
	return all.UsageReport, err
}

type page struct {
	UsageReport
	Keys []Key
	Next string
}

// list joins all pages, and returns none after an error: a part would make a wrong invoice.
func (a *Admin) list(ctx context.Context, path string, filters map[string]string, rows string) (page, error) {
	query := url.Values{}
	for name, value := range filters {
		if value != "" {
			query.Set(name, value)
		}
	}
	var all page
	for {
		c := call{method: http.MethodGet, path: path + "?" + query.Encode()}
		next, err := fetch[page](ctx, a, c, rows)
		if err != nil {
			return page{}, err
		}
		all.Keys = append(all.Keys, next.Keys...)
		all.Totals = append(all.Totals, next.Totals...)
		all.Warnings = append(all.Warnings, next.Warnings...)
		if next.Next == "" {
			return all, nil
		}
		query.Set("after", next.Next)
	}
}

// fetch requires one field of the response, so that another server's JSON is no success.
func fetch[T any](ctx context.Context, a *Admin, c call, required string) (T, error) {
	var result T
	c.read = func(r reply) error {
		var fields map[string]json.RawMessage
		var response T
		if r.decode(&fields) != nil || fields[required] == nil || r.decode(&response) != nil {
			return errMalformed
		}
		result = response
		return nil
	}
	err := a.nodes.do(ctx, c)
	return result, err
}

// wholeSeconds rounds away from 0, which as an expiry means never.
func wholeSeconds(d time.Duration) int64 {
	return int64(math.Copysign(math.Ceil(d.Abs().Seconds()), float64(d)))
}
