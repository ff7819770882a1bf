package kafkaclient

import (
	"cmp"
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

	mechanisms = "PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER or GSSAPI"

	oauthModule    = "OAuthBearerLoginModule"
	kerberosModule = "Krb5LoginModule"

	passwordExample = `org.apache.kafka.common.security.scram.ScramLoginModule required username="NAME" password="PASSWORD";`
	oauthExample    = oauthPackage + `OAuthBearerLoginModule required;`
	kerberosExample = `com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true keyTab="PATH" principal="NAME@REALM";`
)

var saslKeys = []string{keyMechanism, keyJAAS}

// mechanism returns the SASL mechanism with its credentials.
func (p *properties) mechanism(tokens *tokenCache) (sasl.Mechanism, error) {
	switch name := strings.ToUpper(p.get(keyMechanism)); name {
	case "PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512":
		return p.passwordMechanism(name)
	case "OAUTHBEARER":
		options, err := p.jaas(oauthExample, oauthModule)
		if err != nil {
			return nil, err
		}
		return p.oauthMechanism(options, tokens)
	case "GSSAPI", "":
		if name == "" && !strings.Contains(p.get(keyJAAS), kerberosModule) {
			return nil, p.errorf(keyMechanism, "is missing, and its default, GSSAPI, needs Krb5LoginModule in %s; use %s", keyJAAS, mechanisms)
		}
		options, err := p.jaas(kerberosExample, kerberosModule)
		if err != nil {
			return nil, err
		}
		return p.kerberosMechanism(p.jaasOptions(options, ""))
	}
	return nil, p.unsupported(keyMechanism, mechanisms)
}

func (p *properties) passwordMechanism(name string) (sasl.Mechanism, error) {
	options, err := p.jaas(passwordExample, "PlainLoginModule", "ScramLoginModule")
	if err != nil {
		return nil, err
	}
	for _, option := range []string{"username", "password"} {
		if options[option] == "" {
			return nil, p.jaasError(fmt.Errorf("has no %s", option), passwordExample)
		}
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

// jaas returns the options of the login module, which must be one of modules.
func (p *properties) jaas(example string, modules ...string) (map[string]string, error) {
	if p.get(keyJAAS) == "" {
		return nil, p.errorf(keyJAAS, "is missing; set it to %s", example)
	}
	class, options, err := parseJAAS(p.get(keyJAAS))
	if err != nil {
		return nil, p.jaasError(err, example)
	}
	if !slices.Contains(modules, simpleName(class)) {
		return nil, p.errorf(keyMechanism, "is %s, which needs %s, but %s names %s",
			cmp.Or(p.get(keyMechanism), "GSSAPI"), strings.Join(modules, " or "), keyJAAS, class)
	}
	return options, nil
}

func (p *properties) jaasError(err error, example string) error {
	return p.errorf(keyJAAS, `%w; write it like %s, and end each line but its last with \`, err, example)
}

// jaasOptions returns the options that begin with a prefix, without that prefix.
func (p *properties) jaasOptions(options map[string]string, prefix string) *properties {
	o := &properties{file: p.file, entries: map[string]entry{}, label: keyJAAS + " option " + prefix}
	e := p.entries[keyJAAS]
	for name, value := range options {
		if key, found := strings.CutPrefix(name, prefix); found {
			o.entries[key] = entry{value: value, provided: e.provided}
		}
	}
	return o
}

var (
	// jaasToken matches whitespace, a comment, a quoted string, a separator or a word. Only the
	// last three are in the submatch. In a file that is read as ISO-8859-1, a typographic quotation mark of
	// UTF-8 or Windows-1252 has a control character.
	jaasToken = regexp.MustCompile(`^(?:\s+|//.*|/\*(?s:.*?)\*/|("(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*'|[=;]|[^\s=;"'“”‘’\x{80}-\x{9f}]+))`)
	// jaasEscape matches an escape sequence of java.io.StreamTokenizer.
	jaasEscape  = regexp.MustCompile(`\\(?:[0-3][0-7]{2}|[0-7]{1,2}|.)`)
	loginModule = regexp.MustCompile(`^(?:\w+\.)*\w+LoginModule$`)
)

// parseJAAS returns the class and the options of a JAAS configuration with one login module. Its
// errors never quote the text.
func parseJAAS(text string) (class string, options map[string]string, err error) {
	var tokens []string
	for text != "" {
		match := jaasToken.FindStringSubmatch(text)
		if match == nil {
			return "", nil, errors.New("has a quotation mark that is typographic or not closed")
		}
		text = text[len(match[0]):]
		if match[1] != "" {
			tokens = append(tokens, match[1])
		}
	}
	end := slices.Index(tokens, ";")
	if end >= 0 && end < len(tokens)-1 {
		return "", nil, errors.New("continues after the semicolon")
	} else if end >= 0 {
		tokens = tokens[:end]
	}
	if err := checkLoginModule(tokens); err != nil {
		return "", nil, err
	}
	// Without a backslash, the options on the next line are lost. For the modules with a password,
	// the check of the required options notices that.
	if end < 0 && slices.Contains([]string{oauthModule, kerberosModule}, simpleName(tokens[0])) {
		return "", nil, errors.New("does not end with a semicolon")
	}
	options = map[string]string{}
	for option := range slices.Chunk(tokens[2:], 3) {
		if len(option) < 3 || option[1] != "=" || option[2] == "=" {
			return "", nil, errors.New(`has an option that is not of the form name="value"`)
		}
		options[unquote(option[0])] = unquote(option[2])
	}
	return tokens[0], options, nil
}

// simpleName returns the name of a Java class without its package.
func simpleName(class string) string { return class[strings.LastIndex(class, ".")+1:] }

// checkLoginModule checks the first two tokens of a JAAS configuration.
func checkLoginModule(tokens []string) error {
	switch {
	case len(tokens) == 0 || !loginModule.MatchString(tokens[0]):
		return errors.New("does not begin with the name of a login module")
	case len(tokens) < 2 ||
		!slices.Contains([]string{"required", "requisite", "sufficient", "optional"}, strings.ToLower(tokens[1])):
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
