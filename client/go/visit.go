package tollgate

import (
	"cmp"
	"context"
	"net/url"
	"reflect"
	"slices"
	"strings"
)

// A visit is a request as one middleware sees it.
type visit struct {
	request     Request
	line        string // the method and target as sent, which tell a request from its subrequests
	peer        string // the address before any Amend
	isRewritten bool   // the request has the path that the application routes by
}

// decide asks Tollgate, unless an outer scope has asked the same.
func (s *scope) decide() (*Decision, error) {
	request := &s.visit.request
	var counted string
	for outer := s.outer; outer != nil; outer = outer.outer {
		if !s.client.nodes.isSameTollgate(outer.client.nodes) {
			continue
		}
		counted = outer.decision.counted + counted
		earlier := outer.visit.request
		if request.Route == outer.decision.Route {
			earlier.Route = cmp.Or(request.Route, earlier.Route)
		}
		if request.Route != "" {
			earlier.mountedPath = request.mountedPath // only an unnamed route depends on it
		}
		// An unnamed route may turn out to be the same one.
		if request.Route == earlier.Route || request.Route == "" {
			request.inherit(outer.visit)
		}
		if reflect.DeepEqual(*request, earlier) {
			return s.reuse(outer.decision)
		}
	}
	if s.visit.isRewritten && s.outer.isLaterSibling {
		counted = s.outer.decision.counted // a batch's clones keep the target as sent
	}
	warnOfProxy(*request)
	if ending, ok := s.client.endings.Load(callerOf(*request)); ok {
		<-ending.(context.Context).Done()
	}
	d, err := s.admit(*request, counted)
	if s.visit.isRewritten && d.Reason == "no_route" {
		s.visit = s.outer.visit
		return s.reuse(s.outer.decision)
	}
	if counted != "" && d.Statuses == nil {
		d.Statuses = s.outer.decision.Statuses
	}
	if s.visit.isRewritten && d.Identity.Provider == "" {
		d.Identity = s.outer.decision.Identity // a rewrite to an open route keeps the sender
	}
	return d, err
}

// reuse leaves the decision's ticket with its own scope.
func (s *scope) reuse(earlier *Decision) (*Decision, error) {
	d := *earlier
	d.scope, d.hold, d.ticket, d.counted = s, nil, Secret{}, ""
	s.decision = &d
	return s.start()
}

// inherit takes the settings that only an outer middleware has.
func (r *Request) inherit(outer *visit) {
	if len(r.Values) == 0 {
		r.Values = outer.request.Values
	}
	if r.IP == "" || r.IP == outer.peer {
		r.IP = outer.request.IP
	}
	r.Certificate = cmp.Or(r.Certificate, outer.request.Certificate)
	r.IncludeClaims = r.IncludeClaims || outer.request.IncludeClaims
}

func (n *nodes) isSameTollgate(other *nodes) bool {
	isMissing := func(endpoint string) bool { return !slices.Contains(other.endpoints, endpoint) }
	return n.token.Reveal() == other.token.Reveal() && len(n.endpoints) == len(other.endpoints) &&
		!slices.ContainsFunc(n.endpoints, isMissing)
}

// routedPath returns the target that the application routes by, or "" if it has only decoded the path.
func routedPath(sent string, routed *url.URL) (target string, isMounted bool) {
	raw, _, _ := strings.Cut(sent, "?")
	decoded, _ := url.PathUnescape(raw)
	if routed == nil || routed.Path == decoded || routed.Path == raw {
		return "", false
	}
	return "/" + strings.TrimPrefix(routed.RequestURI(), "/"), strings.HasSuffix(decoded, routed.Path)
}
