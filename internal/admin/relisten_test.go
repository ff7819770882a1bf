package admin

import (
	"errors"
	"net"
	"net/http"
	"strings"
	"testing"
)

// TestRelisten checks that the listener can move to another address while serving, also with the
// same port, and keeps the old address if the new one is unavailable.
func TestRelisten(t *testing.T) {
	s, _ := start(t, &fake{}, nil)
	kept := 0
	put := func(int) error { kept++; return nil }
	drop := func() error { kept--; return nil }
	move := func(address string) error { return s.Relisten(address, put, drop) }
	responds := func(address string) bool {
		client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
		resp, err := client.Get("http://" + address + "/healthz")
		return err == nil && errors.Join(resp.Body.Close()) == nil && resp.StatusCode == http.StatusOK
	}
	if err := move("127.0.0.1:0"); err != nil {
		t.Fatal(err)
	}
	first := s.Address()
	if !responds(first) {
		t.Errorf("no response at %s", first)
	}
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	if err := move(taken.Addr().String()); err == nil || !strings.Contains(err.Error(), "admin.listen") || !responds(s.Address()) {
		t.Errorf("an address that is taken: %v, and now %q", err, s.Address())
	}
	_, port, _ := net.SplitHostPort(s.Address())
	if err := move("localhost:" + port); err != nil || !responds(s.Address()) {
		t.Errorf("the same port: %v", err)
	}
	if kept < 1 {
		t.Error("a successor does not get the listener")
	}
	broken := func(int) error { return errors.New("the supervisor is unreachable") }
	if err := s.Relisten("127.0.0.1:"+port, broken, func() error { return broken(0) }); err != nil || !responds("127.0.0.1:"+port) {
		t.Errorf("while the supervisor is unreachable: %v", err)
	}
	last := s.Address()
	if err := move(""); err != nil || s.Address() != "" || responds(last) {
		t.Errorf("without an address: %v, and still %q", err, s.Address())
	}
}
