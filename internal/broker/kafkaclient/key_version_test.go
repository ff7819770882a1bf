package kafkaclient

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jcmturner/gokrb5/v8/crypto"
	"github.com/jcmturner/gokrb5/v8/iana/errorcode"
	"github.com/jcmturner/gokrb5/v8/iana/etypeID"
	"github.com/jcmturner/gokrb5/v8/iana/keyusage"
	"github.com/jcmturner/gokrb5/v8/iana/msgtype"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"
)

// loggedIn is the error with which [versionKDC] refuses a service ticket, which only a client that
// has logged in can request.
const loggedIn = "the login has succeeded"

// versionKDC starts a KDC that names the version of the user's key in its response, as Heimdal's does
// and MIT's does not. It returns the address.
func versionKDC(t *testing.T, version int) string {
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	var serving sync.WaitGroup
	t.Cleanup(serving.Wait)
	t.Cleanup(func() { listener.Close() })
	serving.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			size := binary.BigEndian.Uint32(must(io.ReadAll(io.LimitReader(conn, 4))))
			response := kdcResponse(must(io.ReadAll(io.LimitReader(conn, int64(size)))), version)
			must(conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(response))), response...)))
			conn.Close()
		}
	})
	return listener.Addr().String()
}

func kdcResponse(request []byte, version int) []byte {
	var login messages.ASReq
	if login.Unmarshal(request) != nil {
		refusal := messages.NewKRBError(types.PrincipalName{}, "A.TEST", errorcode.KDC_ERR_S_PRINCIPAL_UNKNOWN, loggedIn)
		return must(refusal.Marshal())
	}
	body := login.ReqBody
	key := userKeys(map[uint8]string{1: secret}).Entries[0].Key
	now := time.Now().UTC()
	part := messages.EncKDCRepPart{
		Key: key, Nonce: body.Nonce, Flags: types.NewKrbFlags(), AuthTime: now, EndTime: now.Add(time.Hour),
		SRealm: body.Realm, SName: body.SName,
	}
	encrypted := must(crypto.GetEncryptedData(must(part.Marshal()), key, keyusage.AS_REP_ENCPART, version))
	response := messages.ASRep{KDCRepFields: messages.KDCRepFields{
		PVNO: 5, MsgType: msgtype.KRB_AS_REP, CRealm: body.Realm, CName: body.CName, EncPart: encrypted,
		Ticket: messages.Ticket{TktVNO: 5, Realm: body.Realm, SName: body.SName, EncPart: encrypted},
	}}
	return must(response.Marshal())
}

// userKeys returns a keytab for passwords by version.
func userKeys(passwords map[uint8]string) *keytab.Keytab {
	keys := keytab.New()
	for version, password := range passwords {
		must(0, keys.AddEntry("user", "A.TEST", password, time.Unix(1, 0), version, etypeID.AES128_CTS_HMAC_SHA1_96))
	}
	return keys
}

func TestKeyVersions(t *testing.T) {
	for name, c := range map[string]struct {
		kdc       int
		passwords map[uint8]string
		want      string
	}{
		"version 0":          {2, map[uint8]string{0: secret}, loggedIn},
		"a lower version":    {2, map[uint8]string{1: secret}, loggedIn},
		"a higher version":   {2, map[uint8]string{1: "old", 7: secret}, loggedIn},
		"a large version":    {1<<20 + 2, map[uint8]string{2: secret}, loggedIn},
		"a negative version": {-1<<31 + 2, map[uint8]string{2: secret}, loggedIn},
		"the exact version":  {2, map[uint8]string{2: secret, 3: "next"}, loggedIn},
		"an outdated key":    {2, map[uint8]string{1: "old"}, "integrity"},
	} {
		t.Run(name, func(t *testing.T) {
			dir, text := kerberosSetUp(t, versionKDC(t, c.kdc))
			must(0, os.WriteFile(dir+"/keytab", must(userKeys(c.passwords).Marshal()), 0o600))
			_, err := authenticate(t.Context(), write(t, text+";"), nil)
			if !strings.Contains(fmt.Sprint(err), c.want) {
				t.Errorf("got %v, want %q", err, c.want)
			}
		})
	}
}
