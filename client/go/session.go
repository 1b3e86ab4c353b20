package tollgate

import "sync"

// A session numbers a client's calls, so that retries count once and lost calls can be undone.
type session struct {
	id           Secret
	mu           sync.Mutex
	last, oldest uint64
	open         map[uint64]bool // in flight, or waiting to be abandoned
	doubted      map[uint64]bool // waiting to be abandoned
}

type attempt struct {
	Session  string `json:"session"`
	Sequence uint64 `json:"sequence"`
	Oldest   uint64 `json:"oldest"`
	IsRetry  bool   `json:"is_retry,omitempty"`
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
		delete(s.doubted, sequence)
	}
}

// endCall abandons a call that may have been charged for work that does not run.
func (c *Client) endCall(sequence uint64, isAbandoned bool) {
	if !isAbandoned {
		c.session.end(sequence)
		return
	}
	c.session.mu.Lock()
	c.session.doubted[sequence] = true
	c.session.mu.Unlock()
	if !c.enqueue(c.abandonBatch) {
		c.session.end(sequence)
	}
}

// abandonBatch is queued once for each sequence, so an earlier run may have left it nothing to do.
func (c *Client) abandonBatch() (isDone bool) {
	var batch []uint64
	c.session.mu.Lock()
	for sequence := range c.session.doubted {
		if batch = append(batch, sequence); len(batch) == batchMax {
			break
		}
	}
	c.session.mu.Unlock()
	body := object{"session": c.session.id.Reveal(), "sequences": batch}
	if batch != nil && !c.send(c.nodes.lifetime, call{path: "/v1/authorize/abandon", body: body}) {
		return false
	}
	c.session.end(batch...)
	return true
}
