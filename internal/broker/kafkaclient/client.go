// Package kafkaclient creates a Kafka client from a list of bootstrap servers and a client.properties
// file, as Kafka's own tools take them. No error of this package contains a secret.
package kafkaclient

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/human"
)

// New returns a client for a comma-separated list of bootstrap servers. file is the path of a
// client.properties file, or "" for a connection without TLS and SASL. The options in extra
// override the defaults. New reads files but sends no request. The client renews OAuth tokens and
// Kerberos tickets, but does not read the files again. The caller closes the client.
func New(bootstrap, file string, extra ...kgo.Opt) (*kgo.Client, error) {
	return new(Connector).New(bootstrap, file, extra...)
}

// Connector creates clients that share an OAuth token, for a caller that creates clients regularly.
// Identity providers limit or bill the tokens that they issue. The zero value is ready for
// concurrent use, and needs no closing.
type Connector struct {
	tokens tokenCache
}

// New is like the function [New].
func (c *Connector) New(bootstrap, file string, extra ...kgo.Opt) (*kgo.Client, error) {
	seeds, err := kafka.ParseAddresses(bootstrap)
	if err != nil {
		return nil, err
	}
	// A server that is down must not be the first choice of every new client.
	rand.Shuffle(len(seeds), func(i, j int) { seeds[i], seeds[j] = seeds[j], seeds[i] })
	opts, err := c.options(file)
	if err != nil {
		return nil, err
	}
	return kgo.NewClient(slices.Concat(opts, []kgo.Opt{kgo.SeedBrokers(seeds...)}, extra)...)
}

// Check returns the error that [New] would return for a client.properties file.
func Check(file string) error {
	_, err := new(Connector).options(file)
	return err
}

func (c *Connector) options(file string) ([]kgo.Opt, error) {
	p := &properties{}
	if file != "" {
		raw, err := readFile(file)
		if err != nil {
			return nil, err
		}
		if p, err = parseProperties(file, human.DecodeLatin1(raw)); err != nil {
			return nil, err
		}
	}
	useTLS, useSASL, err := p.resolveAll()
	if err != nil {
		return nil, err
	}
	opts := []kgo.Opt{kgo.ClientID(cmp.Or(p.get("client.id"), "tierfs")), kgo.DisableClientMetrics()}
	if useSASL {
		mechanism, err := p.mechanism(&c.tokens)
		if err != nil {
			return nil, err
		}
		opts = append(opts, kgo.SASL(mechanism), kgo.WithHooks(&c.tokens))
	}
	if err := p.checkKeys(useTLS, useSASL); err != nil {
		return nil, err
	}
	d := &dialer{}
	if useTLS {
		if d, err = p.tlsDialer(); err != nil {
			return nil, err
		}
	}
	return append(opts, kgo.Dialer(d.dial)), nil
}

// resolveAll resolves the variables of the settings that are in effect, and returns the security
// layers that the file turns on.
func (p *properties) resolveAll() (useTLS, useSASL bool, err error) {
	if err := cmp.Or(p.resolve(keyProtocol), p.resolve("client.id")); err != nil {
		return false, false, err
	}
	useTLS, useSASL, err = p.protocol()
	if err == nil && useSASL {
		err = p.resolve("sasl.")
	}
	if err == nil && useTLS {
		err = p.resolve("ssl.")
	}
	return useTLS, useSASL, err
}

const keyProtocol = "security.protocol"

// protocol returns the security layers that the file turns on.
func (p *properties) protocol() (useTLS, useSASL bool, err error) {
	switch strings.ToUpper(p.get(keyProtocol)) {
	case "":
		for _, key := range slices.Concat(saslKeys, tlsKeys) {
			if p.get(key) != "" {
				return false, false, p.errorf(key, "has no effect without %s; set that to SSL, SASL_SSL or SASL_PLAINTEXT", keyProtocol)
			}
		}
		// Any other security setting is a mistake too, such as a misspelled security.protocol.
		return false, false, p.checkKeys(true, true)
	case "PLAINTEXT":
		return false, false, nil
	case "SSL":
		return true, false, nil
	case "SASL_PLAINTEXT":
		return false, true, nil
	case "SASL_SSL":
		return true, true, nil
	}
	return false, false, p.unsupported(keyProtocol, "PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL")
}

// harmless lists the prefixes of security settings that do not change whom a client connects as,
// or that their mechanism checks.
var harmless = []string{
	"sasl.kerberos.", "sasl.oauthbearer.", "sasl.login.refresh.", "sasl.login.retry.", "sasl.login.connect.", "sasl.login.read.",
	"sasl.enabled.mechanisms", "sasl.mechanism.inter.broker.protocol", "security.inter.broker.protocol",
	"ssl.client.auth", "ssl.secure.random.implementation",
}

const seeReference = "see docs/reference/kafka-connection.md for the supported settings"

// checkKeys refuses the security settings that this package does not implement. Like Kafka's
// clients, it ignores the settings of a layer that is off.
func (p *properties) checkKeys(useTLS, useSASL bool) error {
	known := slices.Concat([]string{keyProtocol}, saslKeys, tlsKeys)
	if strings.EqualFold(p.get(keyMechanism), "OAUTHBEARER") {
		known = append(known, keyLoginHandler)
	}
	for _, key := range slices.Sorted(maps.Keys(p.entries)) {
		layer, _, _ := strings.Cut(strings.ToLower(key), ".")
		relevant := layer == "security" || (layer == "ssl" && useTLS) || (layer == "sasl" && useSASL)
		if relevant && p.get(key) != "" && !slices.Contains(known, key) && !hasAnyPrefix(key, harmless) {
			return p.errorf(key, "is not supported; remove it, or "+seeReference)
		}
	}
	return nil
}

func hasAnyPrefix(key string, prefixes []string) bool {
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(key, prefix) })
}

// String returns the value of a nullable string in a response, or "" for null.
func String(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}
