package tollgate

import (
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"strings"
)

const redacted = "[redacted]"

// A Secret is a string that fmt, log/slog and encoding/json do not show.
type Secret struct {
	// fmt ignores the methods of unexported fields, but prints only a pointer's address.
	value *string
}

func newSecret(value string) Secret { return Secret{&value} }

// Reveal returns the secret itself.
func (s Secret) Reveal() string {
	if s.value == nil {
		return ""
	}
	return *s.value
}

// String returns a placeholder.
func (Secret) String() string { return redacted }

// MarshalText returns a placeholder.
func (Secret) MarshalText() ([]byte, error) { return []byte(redacted), nil }

// UnmarshalText sets the secret.
func (s *Secret) UnmarshalText(text []byte) error {
	*s = newSecret(string(text))
	return nil
}

// redact removes a request's secrets from a message, which may quote what it rejects.
func redact(message, token string, request []byte) string {
	// Shorter values are likelier to be words of the message than credentials.
	const secretBytesMin = 12
	var sent struct {
		Headers         map[string]string
		Path            string
		Ticket, Session string
		Key             string `json:"idempotency_key"`
		Attempt         attempt
	}
	_ = json.Unmarshal(request, &sent) // a GET has no body
	_, query, _ := strings.Cut(sent.Path, "?")
	values := []string{token, query, sent.Ticket, sent.Session, sent.Key, sent.Attempt.Session}
	for _, value := range sent.Headers {
		values = append(values, value)
	}
	isSeparator := func(r rune) bool { return strings.ContainsRune(" ,;&=", r) }
	for _, word := range strings.FieldsFunc(strings.Join(values, " "), isSeparator) {
		if len(word) >= secretBytesMin {
			message = strings.ReplaceAll(message, word, redacted)
		}
	}
	return message
}

func randomID() string {
	var id [16]byte
	rand.Read(id[:]) // never returns an error
	return hex.EncodeToString(id[:])
}
