package serve

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestInvalidNetwork(t *testing.T) {
	users := filepath.Join(t.TempDir(), "users")
	if err := os.WriteFile(users, []byte("name secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	const local, public = "127.0.0.1:9092", "replica.invalid:9092"
	for _, c := range []struct {
		Network
		want string
	}{
		{Network{Listen: "9092"}, "is not HOST:PORT"},
		{Network{Listen: public}, "--allow-anonymous"},
		{Network{Listen: ":9092", Advertise: local}, "--allow-anonymous"},
		{Network{Listen: public, Users: users}, "--allow-anonymous"},
		{Network{Listen: public, Certificate: "c", Key: "k"}, "--allow-anonymous"},
		{Network{Listen: public, Certificate: "c", Key: "k", Users: users, AllowAnonymous: true}, "has no effect"},
		{Network{Listen: local, Key: "k"}, "need each other"},
		{Network{Listen: local, Certificate: users, Key: users}, "PEM"},
		{Network{Listen: local, Users: users}, "line 1 is not NAME PASSWORD GLOB"},
		{Network{Listen: "0.0.0.0:9092", AllowAnonymous: true}, "needs --advertise"},
		{Network{Listen: local, Advertise: "[::]:9092"}, "to which a client can connect"},
		{Network{Listen: local, Peers: public}, "lacks this server's address " + local},
		{Network{Listen: local, Peers: local + "," + local}, "twice"},
		{Network{Listen: local, Peers: local + ", " + public}, "is not HOST:PORT"},
	} {
		if _, err := c.Resolve(); !strings.Contains(fmt.Sprint(err), c.want) || strings.Contains(fmt.Sprint(err), "secret") {
			t.Errorf("%+v: got %v, want %q", c.Network, err, c.want)
		}
	}
}

func TestEncodingsOfUsers(t *testing.T) {
	const content = "ann secret *\r\n"
	wide := "\xff\xfe" + strings.Join(strings.Split(content, ""), "\x00") + "\x00"
	for name, encoded := range map[string]string{"a byte-order mark": "\ufeff" + content, "UTF-16": wide} {
		file := filepath.Join(t.TempDir(), "users")
		if err := os.WriteFile(file, []byte(encoded), 0o600); err != nil {
			t.Fatal(err)
		}

		users, err := Network{Users: file}.readUsers()
		if _, found := users["ann"]; !found {
			t.Errorf("%s: the user is missing, and the error is %v", name, err)
		}
	}
}

func TestPeers(t *testing.T) {
	e, err := Network{Listen: ":9092", Advertise: "b.invalid:9092", Peers: "a.invalid:9092,b.invalid:9092", AllowAnonymous: true}.Resolve()
	if err != nil || e.peers.Own != 1 || len(e.peers.All) != 2 || e.peers.Coordinates() {
		t.Errorf("got %+v and %v", e.peers, err)
	}
}
