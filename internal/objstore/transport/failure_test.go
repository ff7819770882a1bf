package transport

import "testing"

// An error contains no line break, and no token that the store or a proxy echoes.
func TestOneLine(t *testing.T) {
	for message, want := range map[string]string{
		"you\n sent  Bearer ya29.secret-TOKEN_1/2+3=, twice": "you sent Bearer ***, twice",
		`{"authorization":"basic bWU6aHVzaA=="}`:             `{"authorization":"basic ***"}`,
		"a basic account has no bearer token":                "a basic account has no bearer token",
	} {
		if got := OneLine(message); got != want {
			t.Errorf("%q became %q, want %q", message, got, want)
		}
	}
}
