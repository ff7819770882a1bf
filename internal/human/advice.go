package human

import (
	"io"
	"strings"
)

// Advice has the values for the placeholders of suggested commands. The package that makes a suggestion
// often does not know how the user reaches the store or Kafka. An empty field leaves its placeholder.
type Advice struct {
	Store            string // a URL
	StoreFlags       string // further flags for the store, each quoted and after a space
	BootstrapServers string
	CommandConfig    string // the file with the TLS and SASL settings for the brokers
	Dir              string // the log directory
	Plan             string // the file of an attach or a reassignment
}

// From returns the flags with which a command reaches the store.
func (a Advice) From() string { return "--from " + quoteOr(a.Store, "STORE") + a.StoreFlags }

// Brokers returns the flags with which a command reaches Kafka.
func (a Advice) Brokers() string {
	return "--bootstrap-server " + quoteOr(a.BootstrapServers, "HOST:PORT") + Flag("--command-config", a.CommandConfig)
}

// Flag returns a space and a flag with its quoted value, or "" if the value is empty.
func Flag(name, value string) string {
	if value == "" {
		return ""
	}
	return " " + name + " " + ShellQuote(value)
}

func quoteOr(value, placeholder string) string {
	if value == "" {
		return placeholder
	}
	return ShellQuote(value)
}

// Complete puts the known values into the commands of a message, which are between backticks.
func (a Advice) Complete(message string) string {
	if !strings.Contains(message, "`") {
		return message
	}
	placeholders := strings.NewReplacer(
		"--from STORE", a.From(),
		"--bootstrap-server HOST:PORT", a.Brokers(),
		"--plan FILE", "--plan "+quoteOr(a.Plan, "FILE"),
		"--reassignment-json-file FILE", "--reassignment-json-file "+quoteOr(a.Plan, "FILE"),
	)
	parts := strings.Split(message, "`")
	for i := 1; i < len(parts); i += 2 {
		command := placeholders.Replace(parts[i])
		if strings.HasSuffix(parts[i], " DIR") {
			command = strings.TrimSuffix(command, "DIR") + quoteOr(a.Dir, "DIR")
		}
		if strings.HasPrefix(command, "kafka-leader-election.sh") { // Kafka 3.9 has only this name
			command = strings.Replace(command, "--command-config", "--admin.config", 1)
		}
		parts[i] = command
	}
	return strings.Join(parts, "`")
}

// Writer returns a writer for text, not for JSON, that completes the commands within each write.
func (a Advice) Writer(w io.Writer) io.Writer { return completingWriter{a, w} }

type completingWriter struct {
	advice Advice
	out    io.Writer
}

func (w completingWriter) Write(b []byte) (int, error) {
	if _, err := io.WriteString(w.out, w.advice.Complete(string(b))); err != nil {
		return 0, err
	}
	return len(b), nil
}

// CompleteError is like [Advice.Complete] for an error, which may be nil. The result wraps it.
func (a Advice) CompleteError(err error) error {
	if err == nil {
		return nil
	}
	if message := a.Complete(err.Error()); message != err.Error() {
		return completedError{err, message}
	}
	return err
}

type completedError struct {
	cause   error
	message string
}

func (e completedError) Error() string { return e.message }
func (e completedError) Unwrap() error { return e.cause }

// ShellQuote quotes a path so that a shell reads it as one word.
func ShellQuote(path string) string {
	plain := func(r rune) bool {
		isLetter := (r >= 'a' && r <= 'z') || (r >= 'A' && r <= 'Z')
		isDigit := r >= '0' && r <= '9'
		return isLetter || isDigit || strings.ContainsRune("/._-+,:@%", r)
	}
	if path != "" && strings.TrimFunc(path, plain) == "" {
		return path
	}
	return "'" + strings.ReplaceAll(path, "'", `'\''`) + "'"
}
