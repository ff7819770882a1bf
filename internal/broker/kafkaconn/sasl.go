package kafkaconn

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

const (
	keyMechanism = "sasl.mechanism"
	keyJAAS      = "sasl.jaas.config"

	mechanisms  = "PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512"
	jaasExample = `org.apache.kafka.common.security.scram.ScramLoginModule required username="NAME" password="PASSWORD";`
)

var saslKeys = []string{keyMechanism, keyJAAS}

// mechanism returns the SASL mechanism with its credentials.
func (p *properties) mechanism() (sasl.Mechanism, error) {
	name := strings.ToUpper(p.get(keyMechanism))
	switch name {
	case "PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512":
	case "":
		return nil, p.errorf(keyMechanism, "is missing, and its default, GSSAPI, is not supported; use %s", mechanisms)
	default:
		return nil, p.unsupported(keyMechanism, mechanisms)
	}
	if p.get(keyJAAS) == "" {
		return nil, p.errorf(keyJAAS, "is missing; set it to %s", jaasExample)
	}
	options, err := parseJAAS(p.get(keyJAAS))
	if err != nil {
		return nil, p.errorf(keyJAAS, `%w; write it like %s, and end each line but its last with \`, err, jaasExample)
	}
	auth := scram.Auth{User: options["username"], Pass: options["password"], IsToken: strings.EqualFold(options["tokenauth"], "true")}
	switch name {
	case "PLAIN":
		return plain.Auth{User: auth.User, Pass: auth.Pass}.AsMechanism(), nil
	case "SCRAM-SHA-256":
		return auth.AsSha256Mechanism(), nil
	}
	return auth.AsSha512Mechanism(), nil
}

var (
	// jaasToken matches whitespace, a comment, a quoted string, a separator or a word. Only the
	// last three are in the submatch.
	jaasToken = regexp.MustCompile(`^(?:\s+|//.*|/\*(?s:.*?)\*/|("(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*'|[=;]|[^\s=;"'“”‘’]+))`)
	// jaasEscape matches an escape sequence of java.io.StreamTokenizer.
	jaasEscape  = regexp.MustCompile(`\\(?:[0-3][0-7]{2}|[0-7]{1,2}|.)`)
	loginModule = regexp.MustCompile(`^(?:\w+\.)*(\w+LoginModule)$`)
)

// parseJAAS returns the options of a JAAS configuration with one login module. Its errors never
// quote the text, except for the name of the module.
func parseJAAS(text string) (map[string]string, error) {
	var tokens []string
	for text != "" {
		match := jaasToken.FindStringSubmatch(text)
		if match == nil {
			return nil, errors.New("has a quotation mark that is typographic or not closed")
		}
		text = text[len(match[0]):]
		if match[1] != "" {
			tokens = append(tokens, match[1])
		}
	}
	if end := slices.Index(tokens, ";"); end >= 0 && end < len(tokens)-1 {
		return nil, errors.New("continues after the semicolon")
	} else if end >= 0 {
		tokens = tokens[:end]
	}
	if err := checkLoginModule(tokens); err != nil {
		return nil, err
	}
	options := map[string]string{}
	for option := range slices.Chunk(tokens[2:], 3) {
		if len(option) < 3 || option[1] != "=" || option[2] == "=" {
			return nil, errors.New(`has an option that is not of the form name="value"`)
		}
		options[unquote(option[0])] = unquote(option[2])
	}
	for _, name := range []string{"username", "password"} {
		if options[name] == "" {
			return nil, fmt.Errorf("has no %s", name)
		}
	}
	return options, nil
}

// checkLoginModule checks the first two tokens of a JAAS configuration.
func checkLoginModule(tokens []string) error {
	var module []string
	if len(tokens) > 0 {
		module = loginModule.FindStringSubmatch(tokens[0])
	}
	switch {
	case module == nil:
		return errors.New("does not begin with the name of a login module")
	case module[1] != "PlainLoginModule" && module[1] != "ScramLoginModule":
		return fmt.Errorf("names %s, which is not supported", module[0])
	case len(tokens) < 2 || !slices.Contains([]string{"required", "requisite", "sufficient", "optional"}, strings.ToLower(tokens[1])):
		return errors.New(`lacks the word "required" after the login module`)
	}
	return nil
}

// unquote returns the value of a word or a quoted string.
func unquote(token string) string {
	if token[0] != '"' && token[0] != '\'' {
		return token
	}
	return jaasEscape.ReplaceAllStringFunc(token[1:len(token)-1], func(escape string) string {
		if code, err := strconv.ParseUint(escape[1:], 8, 8); err == nil {
			return string(rune(code))
		}
		if i := strings.Index("abfnrtv", escape[1:]); i >= 0 {
			return "\a\b\f\n\r\t\v"[i : i+1]
		}
		return escape[1:]
	})
}
