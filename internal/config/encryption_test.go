package config

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestEncryptionSettings(t *testing.T) {
	const public = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"
	for variables, want := range map[string]string{
		"IDENTITY_FILE=/k RECIPIENTS=" + public:               "",
		"IDENTITY_COMMAND=hunter2":                            "",
		"DECRYPT_ONLY=true":                                   "",
		"IDENTITY_FILE=/k IDENTITY_COMMAND=hunter2":           "is set together with",
		"RECIPIENTS=" + public:                                "does not turn encryption on",
		"IDENTITY_FILE=/k RECIPIENTS=AGE-SECRET-KEY-1hunter2": "not an age X25519 recipient",
		"IDENTITY_FILE=AGE-SECRET-KEY-1hunter2":               "contains a secret key",
	} {
		var env []string
		for v := range strings.FieldsSeq(variables) {
			env = append(env, "TIERFS_ENCRYPTION_"+v)
		}
		c, err := Load(Input{File: os.DevNull, Env: env})
		if err != nil {
			t.Fatal(err)
		}
		err = c.Validate()
		shown := fmt.Sprint(err, c.Lines(), Default().Changes(c, nil))
		if (err == nil) != (want == "") || !strings.Contains(shown, want) || strings.Contains(shown, "hunter2") {
			t.Errorf("%s: got %v, want %q and no secret in any output", variables, err, want)
		}
	}
}
