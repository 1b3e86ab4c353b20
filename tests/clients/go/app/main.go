// The application that the shared scenarios drive. It prints its port, and stops on SIGTERM.
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"example.com/tollgate"
)

func main() {
	if len(os.Args) != 2 || os.Args[1] != "http" {
		log.Fatal("usage: app http")
	}
	gate := tollgate.MustNew(
		tollgate.WithTimeout(must(time.ParseDuration(cmp.Or(os.Getenv("TIMEOUT_MS"), "2000")+"ms"))),
		tollgate.WithOnError(func(err error) { log.Print(err) }),
	)
	for _, route := range []string{"api", "admin", "slots", "budget", "billed", "queue"} {
		http.Handle("GET /"+route+"/ok", gate.ProtectFunc(route, ok))
		http.Handle("GET /"+route+"/fail", gate.ProtectFunc(route, fail))
		http.Handle("GET /"+route+"/stream", gate.ProtectFunc(route, stream))
	}
	http.Handle("GET /en/", http.StripPrefix("/en", gate.ProtectFunc("", ok)))
	http.Handle("GET /nested/ok", gate.Protect("billed")(gate.ProtectFunc("billed", ok)))
	http.Handle("POST /check", serveJSON(gate, check))
	http.Handle("POST /reserve", serveJSON(gate, reserve))
	http.Handle("POST /billing", serveJSON(gate, billing))

	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	fmt.Println(listener.Addr().(*net.TCPAddr).Port)
	// The signal also ends the streams.
	server := http.Server{
		Handler:     http.HandlerFunc(recoverPanics),
		BaseContext: func(net.Listener) context.Context { return ctx },
	}
	go server.Serve(listener)
	<-ctx.Done()
	if err := errors.Join(server.Shutdown(context.Background()), gate.Close()); err != nil {
		log.Print(err)
	}
}

type object = map[string]any

func ok(w http.ResponseWriter, r *http.Request) {
	decision := tollgate.FromContext(r.Context())
	if usage := r.FormValue("usage"); usage != "" {
		decision.SetUsage(tollgate.Usage{Input: int64(must(strconv.ParseFloat(usage, 64)))})
	}
	if cost := r.FormValue("cost"); cost != "" {
		w.Header().Set("X-Cost", cost)
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(must(strconv.Atoi(cmp.Or(r.FormValue("status"), "200"))))
	who := decision.Identity
	json.NewEncoder(w).Encode(object{"client": who.Client, "tier": who.Tier, "key_id": who.KeyID})
}

var errRequested = errors.New("the scenario asked for a failure")

func fail(http.ResponseWriter, *http.Request) { panic(errRequested) }

func stream(w http.ResponseWriter, r *http.Request) {
	for {
		fmt.Fprintln(w, "line")
		w.(http.Flusher).Flush()
		select {
		case <-r.Context().Done():
			return
		case <-time.After(50 * time.Millisecond):
		}
	}
}

type input struct {
	Limits       []tollgate.Limit
	Hits         int64
	FailOpen     bool `json:"fail_open"`
	Cost         *int64
	Fail         bool
	Client, Tier string
	Credits      int64
}

func (in input) check() tollgate.Check {
	return tollgate.Check{Limits: in.Limits, Hits: in.Hits, FailOpen: in.FailOpen}
}

func check(ctx context.Context, gate *tollgate.Client, in input) object {
	return describe(gate.Check(ctx, in.check()))
}

func reserve(ctx context.Context, gate *tollgate.Client, in input) object {
	return describe(gate.Reserve(ctx, in.check(), func(_ context.Context, r *tollgate.Reservation) error {
		if in.Cost != nil {
			r.SetCost(*in.Cost)
		}
		if in.Fail {
			return errRequested
		}
		return nil
	}))
}

func describe(result tollgate.Result, err error) object {
	outcome := result.Outcome
	if err != nil && !errors.Is(err, errRequested) {
		log.Print(err)
		outcome = "error"
	}
	remaining := []uint64{}
	for _, limit := range result.Statuses {
		remaining = append(remaining, limit.Remaining)
	}
	return object{"outcome": outcome, "proceed": result.Proceed, "remaining": remaining}
}

func billing(ctx context.Context, _ *tollgate.Client, in input) object {
	admin := must(tollgate.NewAdmin(
		tollgate.WithEndpoints(strings.Split(os.Getenv("ADMIN_URL"), ",")...),
		tollgate.WithToken(os.Getenv("ADMIN_TOKEN")),
	))
	must(admin.UpsertClient(ctx, in.Client, tollgate.ClientChange{Tier: &in.Tier}))
	must(admin.AddCredits(ctx, tollgate.Credits{Limit: "credits", Client: in.Client, Amount: in.Credits}))
	first := must(admin.CreateKey(ctx, tollgate.KeyRequest{Client: in.Client}))
	rotated := must(admin.RotateKey(ctx, first.ID, tollgate.Rotation{}))
	revoked := must(admin.CreateKey(ctx, tollgate.KeyRequest{Client: in.Client}))
	if err := admin.RevokeKey(ctx, revoked.ID); err != nil {
		panic(err)
	}
	if keys := must(admin.ListKeys(ctx, in.Client)); len(keys) < 2 {
		log.Panicf("listed %d keys after creating two", len(keys))
	}
	must(admin.Usage(ctx, tollgate.UsageQuery{Client: in.Client}))
	return object{"key": rotated.Secret.Reveal(), "revoked": revoked.Secret.Reveal()}
}

func serveJSON(
	gate *tollgate.Client, handle func(context.Context, *tollgate.Client, input) object,
) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var in input
		if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
			panic(err)
		}
		w.Header().Set("Content-Type", "application/json")
		json.NewEncoder(w).Encode(handle(r.Context(), gate, in))
	}
}

// recoverPanics sends 500 as other frameworks do; net/http would close the connection.
func recoverPanics(w http.ResponseWriter, r *http.Request) {
	defer func() {
		if cause := recover(); cause != nil {
			log.Print(cause)
			http.Error(w, "internal error", http.StatusInternalServerError)
		}
	}()
	http.DefaultServeMux.ServeHTTP(w, r)
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
