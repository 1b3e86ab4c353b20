package tollgate

import "time"

// Ptr returns a pointer to value, for optional fields.
//
//go:fix inline
func Ptr[T any](value T) *T { return new(value) }

// A ClientChange sets fields of a customer's record. The fields that it leaves out stay.
type ClientChange struct {
	Tier       *string            `json:"tier,omitempty"`        // "" removes the tier
	BillingDay *int               `json:"billing_day,omitempty"` // 0 removes the day
	Status     string             `json:"status,omitempty"`      // "active" or "suspended"
	Labels     map[string]string  `json:"labels,omitempty"`      // "" removes a label
	Limits     map[string]*string `json:"limits,omitempty"`      // quotas like "50/s"; nil removes one
	Providers  []string           `json:"providers,omitempty"`   // replaces all providers
}

// A ClientRecord is a customer's plan.
type ClientRecord struct {
	ClientChange
	Name     string   `json:"name"`
	Warnings []string `json:"warnings"`
}

// A KeyRequest describes a new API key. Only Client is required.
type KeyRequest struct {
	Client         string            `json:"client"`
	Name           string            `json:"name,omitempty"`
	User           string            `json:"user,omitempty"`
	Tier           string            `json:"tier,omitempty"`
	Roles          []string          `json:"roles,omitempty"`
	Scopes         []string          `json:"scopes,omitempty"`
	Limits         map[string]string `json:"limits,omitempty"`          // the key's own quotas
	ExpiresSeconds int64             `json:"expires_seconds,omitempty"` // 0 means never
	// IdempotencyKey, such as an order's ID, makes your own repeats return the same key.
	IdempotencyKey string `json:"idempotency_key"`
}

// A Rotation has the optional settings of [Admin.RotateKey].
type Rotation struct {
	OverlapSeconds *int64 `json:"overlap_seconds,omitempty"` // of the old secret; default: one day
	IdempotencyKey string `json:"idempotency_key"`           // makes your repeats return one secret
}

// A Key is an API key without its secret.
type Key struct {
	ID        string            `json:"id"`
	Client    string            `json:"client"`
	Name      string            `json:"name"`
	User      string            `json:"user"`
	Tier      string            `json:"tier"`
	Status    string            `json:"status"` // "active", "suspended" or "revoked"
	Roles     []string          `json:"roles"`
	Scopes    []string          `json:"scopes"`
	Limits    map[string]string `json:"limits"`
	CreatedAt time.Time         `json:"created_at"`
	ExpiresAt time.Time         `json:"expires_at"` // zero if the key never expires
	Warnings  []string          `json:"warnings"`
}

// An IssuedKey is an API key with its secret, which no later call returns.
type IssuedKey struct {
	Key          `json:"issued"`
	Secret       Secret `json:"key"`           // give Secret.Reveal() to the customer
	EndsWithNode bool   `json:"end_with_node"` // the node keeps keys only in memory
}

// Credits are a top-up.
type Credits struct {
	Limit  string            `json:"limit"`
	Client string            `json:"client,omitempty"`
	Values map[string]string `json:"values,omitempty"` // for a limit that counts by other keys
	Amount int64             `json:"amount"`           // negative to remove credits
	ID     string            `json:"id"`               // a payment's ID, so that your repeats count once
}

// A Balance is the result of a top-up.
type Balance struct {
	Credits  int64    `json:"balance"`  // negative for a debt
	Repeated bool     `json:"repeated"` // an earlier call or attempt had the same ID
	Warnings []string `json:"warnings"`
}

// A UsageQuery selects totals. Its fields are optional.
type UsageQuery struct {
	Client string
	Limit  string
	Period string // a year, month or day, such as "2026-11"
	By     string // "window" (the default), "day" or "tier"
}

// A UsageReport has the numbers for invoices.
type UsageReport struct {
	Totals   []UsageTotal `json:"totals"`
	Warnings []string     `json:"warnings"`
}

// A UsageTotal is the hits of one counter in one window or day, or a later
// correction of them, whose Used is negative or zero.
type UsageTotal struct {
	Client    string            `json:"client"`
	Limit     string            `json:"limit"`
	Of        string            `json:"of"`    // the counter's other values, such as "route=orders"
	Date      string            `json:"date"`  // the first day, in the limit's time zone
	Start     time.Time         `json:"start"` // zero for a day
	End       time.Time         `json:"end"`
	Used      int64             `json:"used"`
	Estimated int64             `json:"estimated"` // the part of Used that no response reported
	Closed    bool              `json:"closed"`    // the row is final
	Tier      string            `json:"tier"`
	Quota     *int64            `json:"quota"` // nil if unlimited or unknown
	Labels    map[string]string `json:"labels"`

	CorrectedAt time.Time `json:"corrected_at"` // zero unless the row is a correction
}
