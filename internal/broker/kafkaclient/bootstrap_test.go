package kafkaclient

import (
	"strconv"
	"strings"
	"testing"
)

// No case needs a name server or a connection.
func TestSuggestBootstrap(t *testing.T) {
	const four = "a:9092 b:9092 c:9092 d:9092"
	for _, tc := range []struct{ bootstrap, brokers, want string }{
		{"localhost:9092", four, "localhost:9092,b:9092,c:9092"},
		{"a:9092,[::1]:9092", four, "a:9092,[::1]:9092,b:9092,c:9092"},
		{"localhost:9092", "localhost:9092 localhost:9092", "localhost:9092,HOST:PORT"},
		{"localhost:9092", "a:31092 b:31093", "localhost:9092,b:31093"},
		{"localhost:9092", "a:9092", ""},
		{"localhost:9092", "", ""},
		{"localhost:9092,c:9092", four, ""},
		{"localhost:9093", "127.0.0.1:9092 127.0.0.1:9093", ""},
		{"127.0.0.2:9092", "127.0.0.1:9092 127.0.0.2:9092", ""},
		{"203.0.113.77:9092", four, ""}, // a load balancer
	} {
		brokers := map[string]string{}
		for node, address := range strings.Fields(tc.brokers) {
			brokers[strconv.Itoa(node)] = address
		}
		if got := SuggestBootstrap(t.Context(), tc.bootstrap, "0", brokers); got != tc.want {
			t.Errorf("%+v: got %q", tc, got)
		}
	}
}
