package tollgate

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
)

var (
	// ErrUnavailable matches the cause of every outage, with [errors.Is].
	ErrUnavailable = errors.New("tollgate: unavailable")
	// ErrClosed is the error of a call after Close.
	ErrClosed = errors.New("tollgate: the client is closed")

	errMalformed = errors.New("the body is not a response of Tollgate; check the URL and any proxy")
)

// An Error rejects a call, such as one with an unknown limit or a body over 1 MiB.
type Error struct {
	Status  int    `json:"-"`     // the HTTP status
	Code    string `json:"error"` // a stable code, such as "unknown_limit"
	Message string `json:"message"`
	Field   string `json:"field"` // the invalid field, if there is one
}

func (e *Error) Error() string {
	return fmt.Sprintf("tollgate: %s (%d %s)", e.Message, e.Status, e.Code)
}

// isMistake reports whether every node would reject the call again.
func (e *Error) isMistake() bool {
	return e.Status < 500 && e.Status != http.StatusTooManyRequests &&
		e.Status != http.StatusRequestTimeout
}

// isFinal reports whether a settlement can never succeed. One with a rejected token may, after an
// operator has restored the permission.
func isFinal(err error) bool {
	var e *Error
	return errors.As(err, &e) && (e.Status == http.StatusBadRequest ||
		e.Status == http.StatusConflict || e.Code == "unknown_reservation")
}

// parseError returns nil unless the body has the form of Tollgate's errors.
func parseError(r reply) *Error {
	e := &Error{Status: r.status}
	if r.status < 400 || json.Unmarshal(r.body, e) != nil || e.Code == "" || e.Message == "" {
		return nil
	}
	return e
}

// mistake rejects a call without sending it.
func mistake(message string) error {
	return &Error{Status: http.StatusBadRequest, Code: "bad_request", Message: message}
}
