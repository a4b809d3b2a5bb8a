// The service uses what nearly every real one uses: HTTP in both directions, TLS, JSON and slog.
// Each of the other files in this directory adds a library to it. The programs are only built,
// never run.
package main

import (
	"encoding/json"
	"log/slog"
	"net/http"
	"os"
)

func main() {
	log := slog.New(slog.NewJSONHandler(os.Stderr, nil))
	http.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) {
		response, _ := http.Get(os.Args[1])
		var body any
		json.NewDecoder(response.Body).Decode(&body)
		json.NewEncoder(w).Encode(body)
	})
	log.Error("the server has stopped", "error", http.ListenAndServeTLS("127.0.0.1:0", "cert", "key", nil))
}
