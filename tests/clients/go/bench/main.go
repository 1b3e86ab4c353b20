// Compares the CPU time of Authorize with that of the same request by net/http alone.
// It reads TOLLGATE_URL, TOLLGATE_TOKEN and API_KEY.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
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
	var clientTimes, bareTimes []float64
	for start := time.Now(); time.Since(start) < duration; {
		clientTimes = append(clientTimes, measure(client))
		bareTimes = append(bareTimes, measure(bare))
	}
	fmt.Printf(`{"name":"go","client_us":%.1f,"bare_us":%.1f}`+"\n", median(clientTimes), median(bareTimes))
}

// newBare returns a call that has no deadline and no retries.
func newBare() func() string {
	url, _, _ := strings.Cut(os.Getenv("TOLLGATE_URL"), ",")
	token, key := os.Getenv("TOLLGATE_TOKEN"), os.Getenv("API_KEY")
	client := http.Client{Transport: tollgate.NewTransport()}
	session := fmt.Sprintf("%032x", time.Now().UnixNano())
	sequence := 0
	return func() string {
		sequence++
		body, err := json.Marshal(map[string]any{
			"route":   "api",
			"headers": map[string]string{"x-api-key": key},
			"attempt": map[string]any{"session": session, "sequence": sequence, "oldest": sequence},
		})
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
		var decision struct {
			Verdict  string
			Identity tollgate.Identity
			Response struct{ Headers map[string]string }
		}
		check(json.Unmarshal(body, &decision))
		return decision.Verdict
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
