package text

import "strings"

// Advice has the values for the placeholders of suggested commands. The package that makes a suggestion
// often does not know how the user reaches the store or Kafka.
type Advice struct {
	Store            string // a URL, or ""
	StoreFlags       string // further flags for the store, each quoted and after a space
	BootstrapServers string // or ""
}

// Complete puts the known values into the commands of a message, which are between backticks.
func (a Advice) Complete(message string) string {
	var pairs []string
	if a.Store != "" {
		pairs = append(pairs, "--from STORE", "--from "+ShellQuote(a.Store)+a.StoreFlags)
	}
	if a.BootstrapServers != "" {
		pairs = append(pairs, "--bootstrap-server HOST:PORT", "--bootstrap-server "+ShellQuote(a.BootstrapServers))
	}
	placeholders := strings.NewReplacer(pairs...)
	parts := strings.Split(message, "`")
	for i := 1; i < len(parts); i += 2 {
		parts[i] = placeholders.Replace(parts[i])
	}
	return strings.Join(parts, "`")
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
