package kafkaclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jcmturner/gokrb5/v8/client"
	"github.com/jcmturner/gokrb5/v8/iana/etypeID"
	"github.com/jcmturner/gokrb5/v8/iana/nametype"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/jcmturner/gokrb5/v8/types"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/kerberos"
)

const keyServiceName = "sasl.kerberos.service.name"

// aesTypes lists the supported encryption types. The older ones need a format of GSSAPI tokens that
// the library lacks.
var aesTypes = []int32{
	etypeID.AES256_CTS_HMAC_SHA1_96, etypeID.AES128_CTS_HMAC_SHA1_96,
	etypeID.AES256_CTS_HMAC_SHA384_192, etypeID.AES128_CTS_HMAC_SHA256_128,
}

var (
	// principalName matches a name with an optional realm.
	principalName = regexp.MustCompile(`^([^\s@=]+)(?:@([^\s@=]+))?$`)
	keytabScheme  = regexp.MustCompile(`^(?i:file:)`)
	// missingVersion matches the library's error for a key version that the keytab lacks. The library
	// has no other way to tell which version the KDC has named.
	missingVersion = regexp.MustCompile(`matching key not found in keytab.* kvno: (-?[1-9]\d*) `)
)

// gssapi is the SASL mechanism for Kerberos with a keytab.
type gssapi struct {
	service     string
	user, realm string
	keytab      *keytab.Keytab
	keyTypes    []int32 // in the order of preference
	conf        *krb5Conf
}

// kerberosMechanism reads the options of Krb5LoginModule, the keytab and krb5.conf.
func (p *properties) kerberosMechanism(options *properties) (_ sasl.Mechanism, err error) {
	g := &gssapi{service: cmp.Or(options.get("serviceName"), p.get(keyServiceName))}
	principal := principalName.FindStringSubmatch(options.get("principal"))
	switch {
	case !strings.EqualFold(options.get("useKeyTab"), "true") || options.get("keyTab") == "":
		return nil, p.errorf(keyJAAS, `needs useKeyTab=true and keyTab="PATH"; a ticket cache or a password is not supported`)
	case principal == nil:
		return nil, options.errorf("principal", "is missing or invalid; set it to NAME@REALM")
	case !oneWord.MatchString(g.service):
		return nil, p.errorf(keyServiceName, "is missing or invalid; set it to the first part of the brokers' principals, usually kafka")
	case g.service != cmp.Or(p.get(keyServiceName), g.service):
		return nil, p.errorf(keyServiceName, "differs from serviceName in %s; remove one of them", keyJAAS)
	}
	g.conf, err = readKrb5Conf()
	if err != nil {
		return nil, p.errorf(keyMechanism, "GSSAPI cannot use the Kerberos configuration: %w", err)
	}
	g.user = principal[1]
	g.realm = cmp.Or(principal[2], g.conf.defaultRealm)
	if g.realm == "" {
		return nil, options.errorf("principal", "has no realm, and %s has no default_realm; set it to NAME@REALM", g.conf.path)
	}
	raw, err := p.readNamed(keytabScheme.ReplaceAllString(options.get("keyTab"), ""))
	if err != nil {
		return nil, options.errorf("keyTab", "cannot be read: %w", err)
	}
	if err := g.loadKeys(raw); err != nil {
		return nil, options.errorf("keyTab", "%w", err)
	}
	return g, nil
}

// loadKeys parses a keytab, which must have a supported key of the user.
func (g *gssapi) loadKeys(raw []byte) error {
	g.keytab = keytab.New()
	if g.keytab.Unmarshal(raw) != nil { // its errors quote the keys
		return errors.New("is not a keytab, or is damaged")
	}
	// The library takes the key with the latest timestamp, and Java the one with the highest version.
	for i, key := range g.keytab.Entries {
		g.keytab.Entries[i].Timestamp = time.Unix(int64(key.KVNO), 0)
	}
	name := types.NewPrincipalName(nametype.KRB_NT_PRINCIPAL, g.user)
	var others []int32
	for _, keyType := range aesTypes {
		if _, _, err := g.keytab.GetEncryptionKey(name, g.realm, 0, keyType); err == nil {
			g.keyTypes = append(g.keyTypes, keyType)
		} else {
			others = append(others, keyType)
		}
	}
	if len(g.keyTypes) == 0 {
		return fmt.Errorf("has no AES key of %s@%s; list its keys with `klist -ke`", g.user, g.realm)
	}
	// The KDC encrypts its response with the first type that the user has, but may need another one
	// for the session key.
	g.keyTypes = append(g.keyTypes, others...)
	return nil
}

// Name implements [sasl.Mechanism].
func (*gssapi) Name() string { return "GSSAPI" }

// Authenticate implements [sasl.Mechanism]. It logs in for each connection, so that no ticket can
// expire, and the library's renewal goroutine ends with the call. The library ignores ctx, but gives
// up on a KDC after 5 seconds, and neither a canceled request nor closing the client waits for it.
func (g *gssapi) Authenticate(ctx context.Context, address string) (sasl.Session, []byte, error) {
	session, first, err := g.login(ctx, strings.ToLower(address), g.keytab)
	if keys := g.renumberedKeys(err); keys != nil {
		session, first, err = g.login(ctx, strings.ToLower(address), keys)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("cannot get a Kerberos ticket as %s@%s for the service %s on %s (check the keytab, and the KDCs in %s): %w",
			g.user, g.realm, g.service, address, g.conf.path, err)
	}
	return session, first, nil
}

// renumberedKeys returns the keys under the version that a login has failed to find, or nil after any
// other outcome. The versions in a keytab that was made from a password are arbitrary, so Java then
// uses the newest key. The timestamps still say which one that is.
func (g *gssapi) renumberedKeys(failure error) *keytab.Keytab {
	match := missingVersion.FindStringSubmatch(fmt.Sprint(failure))
	if match == nil {
		return nil
	}
	version, err := strconv.ParseInt(match[1], 10, 64)
	if err != nil {
		return nil
	}
	keys := keytab.New()
	keys.Entries = slices.Clone(g.keytab.Entries)
	for i := range keys.Entries {
		keys.Entries[i].KVNO = uint32(version)
	}
	return keys
}

func (g *gssapi) login(ctx context.Context, address string, keys *keytab.Keytab) (_ sasl.Session, _ []byte, err error) {
	// The library indexes some parts of a response without checking their length, and a faulty KDC
	// must not crash a mount.
	defer func() {
		if recover() != nil {
			err = errors.New("the response of the KDC is malformed")
		}
	}()
	// Active Directory fails the library's negotiation of FAST.
	c := client.NewWithKeytab(g.user, g.realm, keys, g.conf.forLibrary(g.keyTypes), client.DisablePAFXFAST(true))
	defer c.Destroy()
	return kerberos.Auth{Client: c, Service: g.service}.AsMechanism().Authenticate(ctx, address)
}
