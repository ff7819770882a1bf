package main

import "errors"

// topicFlag is the value of every --topic flag. It refuses an empty value, which would select all
// topics, and a second value, which would replace the first.
type topicFlag struct{ pattern *string }

func (f topicFlag) String() string { return *f.pattern }
func (f topicFlag) Type() string   { return "string" }

func (f topicFlag) Set(value string) error {
	switch {
	case value == "":
		return errors.New("the value is empty; give a topic or a pattern")
	case *f.pattern != "":
		return errors.New("the flag is repeated; run the command once for each topic or pattern")
	}
	*f.pattern = value
	return nil
}
