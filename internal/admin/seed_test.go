package admin

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
)

// fakeSeeder accepts every partition.
type fakeSeeder struct{ fake }

func (*fakeSeeder) Seed(_ context.Context, request SeedRequest, _ func(Progress)) (SeedResult, error) {
	return SeedResult{Present: request.Partitions}, nil
}

func TestLargePlan(t *testing.T) {
	_, c := start(t, nil, func(o *Options) { o.Daemon = new(fakeSeeder) })
	var what SeedRequest
	for i := range 10_000 {
		what.Partitions = append(what.Partitions, fmt.Sprintf("%s-%d", strings.Repeat("t", 249), i))
	}
	result, err := c.Seed(t.Context(), what, func(Progress) {})
	if err != nil || len(result.Present) != len(what.Partitions) {
		t.Errorf("%d of %d partitions arrived: %v", len(result.Present), len(what.Partitions), err)
	}
}

// The client shows why the daemon has rejected a request, and not only the HTTP status.
func TestRejectedRequestSaysWhy(t *testing.T) {
	_, c := start(t, new(fake), nil)
	_, err := c.send(t.Context(), http.MethodPost, "/plant", map[string]int{"partitions": 1})
	if err == nil || !strings.Contains(err.Error(), "cannot unmarshal number") {
		t.Errorf("got %v", err)
	}
}
