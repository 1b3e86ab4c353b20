package tollgate

import (
	"cmp"
	"context"
	"encoding/json"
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
	n := &nodes{endpoints: []string{"http://127.0.0.1:6070"}, timeout: 10 * time.Second, bytesMax: 16 << 20}
	if err := n.configure(options); err != nil {
		return nil, err
	}
	return &Admin{n}, nil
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
	return fetch[IssuedKey](ctx, a, call{path: "/v1/keys", body: request}, "key")
}

// RotateKey gives an API key a new secret.
func (a *Admin) RotateKey(ctx context.Context, id string, rotation Rotation) (IssuedKey, error) {
	rotation.IdempotencyKey = cmp.Or(rotation.IdempotencyKey, randomID())
	return a.changeKey(ctx, id, call{path: "/rotate", body: rotation}, "key")
}

// RevokeKey invalidates an API key permanently.
func (a *Admin) RevokeKey(ctx context.Context, id string) error {
	_, err := a.changeKey(ctx, id, call{method: http.MethodPatch, body: object{"status": "revoked"}}, "after")
	return err
}

// changeKey keeps a secret that was passed as the ID out of URLs and errors.
func (a *Admin) changeKey(ctx context.Context, id string, c call, required string) (IssuedKey, error) {
	const idBytesMax = 10 // also for an imported key
	if len(id) > idBytesMax {
		return IssuedKey{}, mistake("the key's ID is too long; pass Key.ID, not the secret")
	}
	c.path = "/v1/keys/" + url.PathEscape(id) + c.path
	return fetch[IssuedKey](ctx, a, c, required)
}

// ListKeys returns all API keys of a client.
func (a *Admin) ListKeys(ctx context.Context, client string) ([]Key, error) {
	if client == "" {
		return nil, mistake("the client's name is empty; pass the customer whose keys to list")
	}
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
