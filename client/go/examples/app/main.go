// An API with keys and plans. It reads TOLLGATE_URL, TOLLGATE_TOKEN and PORT.
package main

import (
	"cmp"
	"encoding/json"
	"log"
	"net/http"
	"os"

	"example.com/tollgate"
)

func main() {
	gate := tollgate.MustNew()
	defer gate.Close()
	http.Handle("GET /hello", gate.ProtectFunc("api", hello))
	log.Panic(http.ListenAndServe("127.0.0.1:"+cmp.Or(os.Getenv("PORT"), "3000"), nil))
}

func hello(w http.ResponseWriter, r *http.Request) {
	caller := tollgate.FromContext(r.Context()).Identity
	w.Header().Set("Content-Type", "application/json")
	json.NewEncoder(w).Encode(map[string]string{"client": caller.Client, "tier": caller.Tier})
}
