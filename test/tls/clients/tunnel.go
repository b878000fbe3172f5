// Connects standard input and output to a TLS server on loopback, with Go's crypto/tls.
// Usage: tunnel PORT 1.2|1.3 CA_FILE [CERT_FILE KEY_FILE]
package main

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"log"
	"os"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	version := map[string]uint16{"1.2": tls.VersionTLS12, "1.3": tls.VersionTLS13}[os.Args[2]]
	config := &tls.Config{ServerName: "localhost", RootCAs: x509.NewCertPool(), MinVersion: version, MaxVersion: version}
	config.RootCAs.AppendCertsFromPEM(must(os.ReadFile(os.Args[3])))
	if len(os.Args) > 4 {
		config.Certificates = []tls.Certificate{must(tls.LoadX509KeyPair(os.Args[4], os.Args[5]))}
	}
	server := must(tls.Dial("tcp", "127.0.0.1:"+os.Args[1], config))
	go io.Copy(server, os.Stdin)
	must(io.Copy(os.Stdout, server))
}
