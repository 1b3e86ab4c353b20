// Calls a node through the code of oapi-codegen.
package main

import (
	"context"
	"log"
	"net/http"
	"os"
)

func main() {
	ctx := context.Background()
	client := must(NewClientWithResponses(os.Getenv("HTTP_URL")))

	limit := NamedLimit{Name: "hourly", Values: &map[string]string{"user": "go"}}
	result := must(client.CheckWithResponse(ctx, CheckRequest{Subject: Subject{Limit: &limit}}))
	if r := result.JSON200; r == nil || r.Verdict != "allowed" || r.Statuses[0].Remaining != 9 {
		log.Fatalf("check: %s", result.Body)
	}

	route, headers := "api", map[string]string{"x-api-key": os.Getenv("API_KEY")}
	decision := must(client.AuthorizeWithResponse(ctx, AuthorizeRequest{Route: &route, Headers: &headers}))
	if d := decision.JSON200; d == nil || d.Verdict != "allowed" || *d.Identity.Client != "acme" {
		log.Fatalf("authorize: %s", decision.Body)
	}

	admin := must(NewClientWithResponses(os.Getenv("ADMIN_URL"), WithRequestEditorFn(addToken)))
	label := "patch"
	change := ClientChange{Labels: &map[string]*string{"method": &label}}
	patched := must(admin.ChangeClientWithResponse(ctx, "acme", nil, change))
	ensureOnlyLabelChanged(label, patched.JSON200, patched.Body)
	label = "put"
	put := must(admin.UpsertClientWithResponse(ctx, "acme", nil, change))
	ensureOnlyLabelChanged(label, put.JSON200, put.Body)
}

func ensureOnlyLabelChanged(label string, c *ClientChanged, body []byte) {
	if c == nil || c.After.Labels["method"] != label || c.After.Tier == nil || c.After.BillingDay == nil {
		log.Fatalf("%s must set the label, and keep the tier and the billing day: %s", label, body)
	}
}

func addToken(_ context.Context, request *http.Request) error {
	request.Header.Set("Authorization", "Bearer "+os.Getenv("ADMIN_TOKEN"))
	return nil
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
