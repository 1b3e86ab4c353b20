// A Go upstream that reports what it reads of a request.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"net"
	"net/http"
)

func handle(response http.ResponseWriter, request *http.Request) {
	var item struct {
		IsAdmin bool                `json:"is_admin"`
		ID      string              `json:"id"`
		Profile struct{ Kind bool } `json:"profile"`
	}
	// Like many handlers, it uses whatever was decoded before an error.
	_ = json.NewDecoder(request.Body).Decode(&item)
	query := request.URL.Query()
	_ = json.NewEncoder(response).Encode(map[string]any{
		"is_admin": item.IsAdmin || item.Profile.Kind || query.Has("debug"),
		"id":       item.ID,
		"owner":    query.Get("owner"),
	})
}

func main() {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(listener.Addr().(*net.TCPAddr).Port)
	log.Fatal(http.Serve(listener, http.HandlerFunc(handle)))
}
