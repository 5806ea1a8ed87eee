package scram

import (
	"encoding/base64"
	"errors"
	"strings"
	"testing"
)

// TestExchange_RFC7677 uses the example of the RFC.
func TestExchange_RFC7677(t *testing.T) {
	const first, nonce = "n,,n=user,r=rOprNGfwEbeRWgbNEkqO", "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0"
	e, _, err := Begin(SHA256, []byte(first), func(user string) Credential {
		if user != "user" {
			t.Errorf("the user is %q", user)
		}
		salt, _ := base64.StdEncoding.DecodeString("W22ZaJ0SNY7soEsUEjb6gQ==")
		c, err := SHA256.New("pencil", salt, 4096)
		if err != nil {
			t.Fatal(err)
		}
		return c
	})
	if err != nil {
		t.Fatal(err)
	}
	e.messages, e.nonce = strings.ReplaceAll(e.messages, e.nonce, nonce), nonce
	answer, err := e.Finish([]byte("c=biws,r=" + nonce + ",p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="))
	if err != nil || string(answer) != "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=" {
		t.Errorf("got %q, %v", answer, err)
	}
	if _, err := e.Finish([]byte("c=biws,r=" + nonce + ",p=eHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=")); !errors.Is(err, ErrDenied) {
		t.Errorf("a wrong proof: %v", err)
	}
}

func TestBegin(t *testing.T) {
	for first, user := range map[string]string{
		"n,,n=a=2Cb=3Dc=3D2C,r=x":        "a,b=c=2C", // encoded characters
		"y,,n=a,r=x":                     "a",
		"n,a=a,n=a,r=x":                  "a", // a user may act for itself
		"n,a=b,n=a,r=x":                  "",
		"p=tls-unique,,n=a,r=x":          "",
		"n,,n=a=,r=x":                    "",
		"n,,n=,r=x":                      "",
		"n,,n=a,r=":                      "",
		"n,,n=a":                         "",
		"n,,n=a,r=x,tokenauth=True":      "",
		"n,,n=a,r=x,tokenauth=false,x=y": "a",
		"n,,n=a,r=x,m=y":                 "",
		"n,,n=a,r=x,y":                   "",
		"n":                              "",
		"":                               "",
	} {
		e, _, err := Begin(SHA512, []byte(first), func(string) Credential { return Credential{} })
		if user == "" && !errors.Is(err, ErrMalformed) || user != "" && (err != nil || e.User != user) {
			t.Errorf("%q: %+v, %v", first, e, err)
		}
	}
}

// FuzzExchange: no message of a client is accepted without the password, and none panics.
func FuzzExchange(f *testing.F) {
	f.Add("n,,n=user,r=abc", "c=biws,r=abc,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=")
	credential, err := SHA256.New("pencil", []byte("salt"), 4096)
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, first, final string) {
		e, _, err := Begin(SHA256, []byte(first), func(string) Credential { return credential })
		if err != nil {
			return
		}
		if answer, err := e.Finish([]byte(strings.ReplaceAll(final, "abc", e.nonce))); err == nil {
			t.Errorf("accepted with %q", answer)
		}
	})
}
