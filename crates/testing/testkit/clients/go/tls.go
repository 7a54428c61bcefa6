// TLS, as the variables of ../README.md ask for it.
package main

import (
	"crypto/tls"
	"crypto/x509"
	"os"

	"github.com/twmb/franz-go/pkg/kgo"
)

func newClient(options ...kgo.Opt) (*kgo.Client, error) {
	ca, own := os.Getenv("CLIENT_CA"), os.Getenv("CLIENT_CERTIFICATE")
	if ca == "" {
		return kgo.NewClient(options...)
	}
	roots, err := os.ReadFile(ca)
	if err != nil {
		return nil, err
	}
	pair, err := tls.LoadX509KeyPair(own, own)
	if err != nil {
		return nil, err
	}
	config := &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{pair}}
	config.RootCAs.AppendCertsFromPEM(roots)
	return kgo.NewClient(append(options, kgo.DialTLSConfig(config))...)
}
