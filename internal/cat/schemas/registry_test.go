package schemas

import (
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/tierfs/tierfs/internal/cat"
)

// fakeRegistry serves fixed responses over TLS, by the path and the query of a request. A response that
// is a number is an HTTP status.
type fakeRegistry struct {
	*httptest.Server
	options RegistryOptions

	mu       sync.Mutex
	requests map[string]int
}

func startRegistry(t *testing.T, responses map[string]any) *fakeRegistry {
	f := &fakeRegistry{requests: map[string]int{}}
	f.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.requests[r.RequestURI]++
		user, password, _ := r.BasicAuth()
		status, fails := responses[r.RequestURI].(int)
		switch {
		case user != "me" || password != "se:cret":
			w.WriteHeader(http.StatusUnauthorized)
		case responses[r.RequestURI] == nil:
			http.Error(w, `{"error_code":40403,"message":"Schema not found"}`, http.StatusNotFound)
		case fails:
			w.WriteHeader(status)
		default:
			_ = json.NewEncoder(w).Encode(responses[r.RequestURI]) // the client may refuse a large response
		}
	}))
	f.Config.ErrorLog = log.New(t.Output(), "", 0)
	f.StartTLS()
	t.Cleanup(f.Close)
	f.options = RegistryOptions{URL: f.URL, Credentials: "me:se:cret", CAFile: filepath.Join(t.TempDir(), "ca.pem")}
	if err := os.WriteFile(f.options.CAFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: f.Certificate().Raw}), 0o644); err != nil {
		t.Fatal(err)
	}
	return f
}

func connect(t *testing.T, o RegistryOptions) (*Registry, error) {
	r, err := NewRegistry(o)
	if err != nil {
		return nil, err
	}
	t.Cleanup(r.Close)
	return r, r.Connect(t.Context())
}

func TestRegistry(t *testing.T) {
	user := entry{Schema: `"R"`, References: []reference{{"R", "dir/part", 2}}}
	f := startRegistry(t, map[string]any{
		"/schemas/ids/1?deleted=true":                                      user,
		"/schemas/guids/30313233-3435-3637-3839-616263646566?deleted=true": user,
		"/subjects/dir%2Fpart/versions/2?deleted=true":                     entry{Schema: recordWith("R", "a"), Deleted: true},
		"/schemas/ids/3?deleted=true":                                      entry{Schema: strings.Repeat(" ", maxResponseSize)},
		"/schemas/ids/4?deleted=true":                                      http.StatusServiceUnavailable,
		"/schemas/ids/6?deleted=true":                                      http.StatusNotFound,
		"/schemas/ids/2147483648?deleted=true":                             http.StatusNotFound,
	})
	r := must(connect(t, f.options))
	for _, topic := range []string{"a", "b"} {
		d := NewDecoder(r, topic)
		var group sync.WaitGroup
		for range 4 {
			group.Go(func() {
				expect(t, d, frame(1, long(5)), `{"a":5}`)
				expect(t, d, cat.Field{IsKey: true, Data: []byte("\x010123456789abcdef" + long(5))}, `{"a":5}`)
				expect(t, d, frame(2, ""), "!does not have it: Schema not found")
				expect(t, d, frame(3, ""), "!more than 4 MiB")
			})
		}
		group.Wait()
	}
	d := NewDecoder(r, "c")
	for range 2 {
		if _, err := decode(d, frame(4, "")); !errors.Is(err, cat.ErrSchemasUnavailable) {
			t.Errorf("a failing registry: %v", err)
		}
	}
	expect(t, NewDecoder(r, "c"), frame(6, ""), "!unavailable")
	expect(t, NewDecoder(r, "c"), frame(1<<31, ""), "!does not have it")
	r.missing = maxFailures
	expect(t, NewDecoder(r, "d"), frame(5, ""), "!it was not requested")
	f.Close()
	for uri, count := range f.requests {
		if count != 1 {
			t.Errorf("%s was requested %d times", uri, count)
		}
	}
}

func TestRegistryContexts(t *testing.T) {
	f := startRegistry(t, map[string]any{
		"/contexts": []string{".", ".x"},
		"/schemas/ids/1?deleted=true&subject=local-value":           entry{Schema: recordWith("R", "default")},
		"/schemas/ids/1?deleted=true&subject=%3A.x%3A":              entry{Schema: recordWith("R", "chosen")},
		"/schemas/ids/1?deleted=true&subject=linked-value":          entry{Schema: `"R"`, References: []reference{{"R", "part", 1}}},
		"/schemas/ids/1/subjects?deleted=true&subject=linked-value": []string{":.x:linked-value"},
		"/subjects/:.x:part/versions/1?deleted=true":                entry{Schema: recordWith("R", "x")},
	})
	r := must(connect(t, f.options))
	expect(t, NewDecoder(r, "local"), frame(1, long(5)), `{"default":5}`)
	expect(t, NewDecoder(r, "linked"), frame(1, long(5)), `{"x":5}`)
	f.options.Context = ".x"
	expect(t, NewDecoder(must(connect(t, f.options)), "local"), frame(1, long(5)), `{"chosen":5}`)
}

func TestRegistryConnection(t *testing.T) {
	f := startRegistry(t, nil)
	ca := f.options.CAFile
	withUser := func(info string) string { return strings.Replace(f.URL, "//", "//"+info+"@", 1) }
	for _, tc := range []struct {
		options RegistryOptions
		want    string
	}{
		{RegistryOptions{URL: withUser("me:se%3Acret"), Credentials: "other:x", CAFile: ca}, "<nil>"},
		{RegistryOptions{URL: withUser("you:se%3Acret"), CAFile: ca}, "HTTP status 401"},
		{RegistryOptions{URL: withUser("me:se%3Acret")}, "name its CA with --schema-registry-ca-file"},
		{RegistryOptions{URL: withUser("me:se%3Acret"), CAFile: ca, Context: ".x"}, "has no contexts"},
		{RegistryOptions{URL: withUser("me:se/cret")}, "percent-encode"},
		{RegistryOptions{URL: f.URL + "," + f.URL}, "takes one URL"},
		{RegistryOptions{URL: f.Listener.Addr().String()}, "takes one URL"},
		{RegistryOptions{URL: f.URL, Credentials: "secret"}, "USER:PASSWORD"},
		{RegistryOptions{URL: f.URL, CAFile: ca + "x"}, "no such file"},
		{RegistryOptions{URL: "http://" + f.Listener.Addr().String(), CAFile: ca}, "begins with https://"},
	} {
		_, err := connect(t, tc.options)
		if text := fmt.Sprint(err); !strings.Contains(text, tc.want) || strings.Contains(text, "cret") {
			t.Errorf("%+v: got %v, want %q", tc.options, err, tc.want)
		}
	}
}
