// Prints how Go reads each body of a file, into a `map` or a `struct`: see `parsers.rs`.
package main

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"os"
	"strings"
)

type request struct {
	Task   any `json:"task"`
	Params struct {
		Name any `json:"name"`
	} `json:"params"`
	MaxTokens any `json:"max_tokens"`
}

func show(value any) string {
	switch value := value.(type) {
	case nil:
		return "none"
	case float64:
		return fmt.Sprint(value)
	case string:
		text := "s"
		for _, letter := range []byte(value) {
			text += fmt.Sprintf("%%%02x", letter)
		}
		return text
	}
	return "other"
}

// A decoder ignores what follows the first document.
func read(body []byte, target string) (request, error) {
	decoder := json.NewDecoder(bytes.NewReader(body))
	var found request
	if target == "struct" {
		err := decoder.Decode(&found)
		return found, err
	}
	var all map[string]any
	err := decoder.Decode(&all)
	params, _ := all["params"].(map[string]any)
	found.Task, found.Params.Name, found.MaxTokens = all["task"], params["name"], all["max_tokens"]
	return found, err
}

func main() {
	file, err := os.ReadFile(os.Args[2])
	if err != nil {
		panic(err)
	}
	for _, line := range strings.Fields(string(file)) {
		body, _ := hex.DecodeString(line)
		if found, err := read(body, os.Args[1]); err != nil {
			fmt.Println("refused")
		} else {
			fmt.Println(show(found.Task), show(found.Params.Name), show(found.MaxTokens))
		}
	}
}
