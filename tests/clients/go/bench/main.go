// Compares the CPU time of Authorize and Protect with that of the same request by net/http alone.
// It reads TOLLGATE_URL, TOLLGATE_TOKEN and API_KEY.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"example.com/tollgate"
)

const (
	duration = 10 * time.Second
	// A round is long enough to include its share of garbage collection.
	callsPerRound = 500
)

func main() {
	gate := tollgate.MustNew()
	defer gate.Close()
	request := tollgate.Request{Route: "api", Header: http.Header{"X-Api-Key": {os.Getenv("API_KEY")}}}
	client := func() string {
		decision, err := gate.Authorize(context.Background(), request)
		check(err)
		return string(decision.Outcome)
	}
	bare := newBare()
	headers := map[string]string{"x-api-key": os.Getenv("API_KEY")}
	compare("go", client, func() string { return bare(map[string]any{"headers": headers}).Verdict })

	protected := gate.ProtectFunc("api", func(w http.ResponseWriter, r *http.Request) {
		io.WriteString(w, string(tollgate.FromContext(r.Context()).Outcome))
	})
	byHand := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ip, _, _ := net.SplitHostPort(r.RemoteAddr)
		d := bare(map[string]any{"method": r.Method, "host": r.Host, "path": r.RequestURI, "ip": ip, "headers": headers})
		for name, value := range d.Response.Headers {
			w.Header().Set(name, value)
		}
		io.WriteString(w, d.Verdict)
	})
	incoming := httptest.NewRequest(http.MethodGet, "/hello", nil)
	incoming.Header = request.Header
	serve := func(handler http.Handler) func() string {
		return func() string {
			w := httptest.NewRecorder()
			handler.ServeHTTP(w, incoming)
			return w.Body.String()
		}
	}
	compare("go middleware", serve(protected), serve(byHand))
}

func compare(name string, client, bare func() string) {
	var clientTimes, bareTimes []float64
	for start := time.Now(); time.Since(start) < duration; {
		clientTimes = append(clientTimes, measure(client))
		bareTimes = append(bareTimes, measure(bare))
	}
	fmt.Printf(`{"name":%q,"client_us":%.1f,"bare_us":%.1f}`+"\n", name, median(clientTimes), median(bareTimes))
}

type bareDecision struct {
	Verdict  string
	Identity tollgate.Identity
	Response struct{ Headers map[string]string }
}

// newBare returns a call that has no deadline and no retries.
func newBare() func(fields map[string]any) bareDecision {
	url, _, _ := strings.Cut(os.Getenv("TOLLGATE_URL"), ",")
	token := os.Getenv("TOLLGATE_TOKEN")
	client := http.Client{Transport: tollgate.NewTransport()}
	session := fmt.Sprintf("%032x", time.Now().UnixNano())
	sequence := 0
	return func(fields map[string]any) (decision bareDecision) {
		sequence++
		fields["route"] = "api"
		fields["attempt"] = map[string]any{"session": session, "sequence": sequence, "oldest": sequence}
		body, err := json.Marshal(fields)
		check(err)
		request, err := http.NewRequest(http.MethodPost, url+"/v1/authorize", bytes.NewReader(body))
		check(err)
		request.Header.Set("Content-Type", "application/json")
		if token != "" {
			request.Header.Set("Authorization", "Bearer "+token)
		}
		response, err := client.Do(request)
		check(err)
		defer response.Body.Close()
		body, err = io.ReadAll(response.Body)
		check(err)
		check(json.Unmarshal(body, &decision))
		return decision
	}
}

// measure returns the microseconds of CPU time for each call of one round.
func measure(call func() string) float64 {
	before := cpuNanoseconds()
	for range callsPerRound {
		if verdict := call(); verdict != "allowed" {
			log.Fatalf("the verdict is %q; use a valid key with a large quota", verdict)
		}
	}
	return float64(cpuNanoseconds()-before) / 1000 / callsPerRound
}

func cpuNanoseconds() int64 {
	var usage syscall.Rusage
	check(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return usage.Utime.Nano() + usage.Stime.Nano()
}

func median(values []float64) float64 {
	slices.Sort(values)
	return values[len(values)/2]
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
