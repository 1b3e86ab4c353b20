// An upstream on ServeMux that names the handler which it runs.
package main

import (
	"fmt"
	"log"
	"net"
	"net/http"
)

func admin(w http.ResponseWriter, _ *http.Request) { w.Header().Set("x-handler", "admin") }

func user(w http.ResponseWriter, _ *http.Request) { w.Header().Set("x-handler", "user") }

func jobs(w http.ResponseWriter, r *http.Request) {
	user(w, r)
	for _, action := range r.URL.Query()["action"] {
		if action == "purge" {
			admin(w, r)
		}
	}
}

func main() {
	http.HandleFunc("/api/admin/", admin)
	http.HandleFunc("GET /api/reports", admin)
	http.HandleFunc("DELETE /api/orders/{id}", admin)
	http.HandleFunc("GET /api/jobs", jobs)
	http.HandleFunc("/", user)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(listener.Addr().(*net.TCPAddr).Port)
	log.Fatal(http.Serve(listener, nil))
}
