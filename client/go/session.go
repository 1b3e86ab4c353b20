package tollgate

import "sync"

// A session numbers a client's calls, so that retries count once and lost calls can be undone.
type session struct {
	id           Secret
	mu           sync.Mutex
	last, oldest uint64
	open         map[uint64]bool // in flight, or waiting to be abandoned
}

type attempt struct {
	Session  string `json:"session"`
	Sequence uint64 `json:"sequence"`
	Oldest   uint64 `json:"oldest"`
	IsRetry  bool   `json:"is_retry,omitempty"`
}

func newSession() *session {
	return &session{id: newSecret(randomID()), open: map[uint64]bool{}}
}

func (s *session) begin() attempt {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last++
	s.open[s.last] = true
	for !s.open[s.oldest] {
		s.oldest++
	}
	return attempt{Session: s.id.Reveal(), Sequence: s.last, Oldest: s.oldest}
}

func (s *session) end(sequences ...uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, sequence := range sequences {
		delete(s.open, sequence)
	}
}
