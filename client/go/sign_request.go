// An example that signs a request to the gRPC API. Copy it into your program.
package main

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"time"

	"github.com/fxamacker/cbor/v2"
)

var canonical, _ = cbor.CoreDetEncOptions().EncMode()

func encode(value any) []byte {
	bytes, _ := canonical.Marshal(value) // Fails only for types that CBOR does not have.
	return bytes
}

// signRequest returns PartyRequest.request.
//
//   - key, chain: the PRIVATE KEY (PKCS #8) and CERTIFICATE blocks (DER, the signer's own first) of the identity file
//   - method: "redeem", "withdraw", "refuse", "status" (also for Watch and ConfirmPosting) or "proof" (also for
//     GetShare)
//   - cluster, exchange: the IDs of the cluster and the mail, which `fairpost show -o json` prints
//   - nro: the sender's signed statement, which is field 1 of the sealed mail's header. A sealed mail begins with
//     "FPSEAL1", a line feed and a 4-byte length, followed by the header.
//   - evidence: the receipt, withdrawal or refusal, signed like the request but with its own type and payload (see
//     proto/fairpost.cddl), or nil
func signRequest(key ed25519.PrivateKey, chain [][]byte, method string, cluster, exchange, nro, evidence []byte) []byte {
	nonce := make([]byte, 16)
	rand.Read(nonce)
	body := sha256.Sum256(encode([]any{nro, evidence})) // Evidence is nil, and so null, where there is none.
	payload := encode(map[int]any{0: "fairpost/request/v1", 1: cluster, 2: method, 3: exchange, 4: body[:],
		5: time.Now().UnixMilli(), 6: nonce})
	var certificates any = chain
	if len(chain) == 1 {
		certificates = chain[0]
	}
	header := encode(map[int]any{1: -19, 16: "application/vnd.fairpost.request+cose", 33: certificates})
	signature := ed25519.Sign(key, encode([]any{"Signature1", header, []byte{}, payload}))
	return encode(cbor.Tag{Number: 18, Content: []any{header, map[int]any{}, payload, signature}})
}
