// Opens TLS connections to a broker on loopback and aborts each at a random point, with a FIN or a reset.
// Prints how many ended in each stage, as JSON. Fails if the broker ends a connection first.
// Usage: churn PORT COUNT SEED CERT_FILE KEY_FILE
package main

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"math/rand"
	"net"
	"os"
	"strconv"
	"sync"
	"time"
)

const concurrency = 50

var errAborted = errors.New("aborted")

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

// abortingConn fails at one of its reads or writes. A failing write first sends a part of its bytes.
type abortingConn struct {
	net.Conn
	random    *rand.Rand
	callsLeft int
}

func (c *abortingConn) Read(bytes []byte) (int, error) {
	if c.callsLeft--; c.callsLeft < 0 {
		return 0, errAborted
	}
	return c.Conn.Read(bytes)
}

func (c *abortingConn) Write(bytes []byte) (int, error) {
	if c.callsLeft--; c.callsLeft >= 0 {
		return c.Conn.Write(bytes)
	}
	if c.callsLeft == -1 {
		c.Conn.Write(bytes[:c.random.Intn(len(bytes))])
	}
	return 0, errAborted
}

func exchange(client *tls.Conn, request string, responseBytes int64) error {
	if _, err := io.WriteString(client, request); err != nil {
		return err
	}
	_, err := io.CopyN(io.Discard, client, responseBytes)
	return err
}

// converse returns the stage that it reached. The id has 8 bytes, and is also the topic.
func converse(client *tls.Conn, id string) (string, error) {
	if err := client.Handshake(); err != nil {
		return "handshake", err
	}
	if err := exchange(client, "\x10\x14\x00\x04MQTT\x04\x02\x00\x00\x00\x08"+id, 4); err != nil {
		return "connect", err
	}
	subscribe := "\x82\x0d\x00\x01\x00\x08" + id + "\x00"
	publish := "\x30\x80\x20\x00\x08" + id + string(make([]byte, 4096-10))
	if err := exchange(client, subscribe+publish, int64(5+len(publish))); err != nil {
		return "publish", err
	}
	return "complete", client.CloseWrite()
}

func randomConfig(random *rand.Rand, certificate tls.Certificate) *tls.Config {
	config := &tls.Config{InsecureSkipVerify: true, DynamicRecordSizingDisabled: true, CurvePreferences: []tls.CurveID{tls.X25519, tls.CurveP256}}
	if random.Intn(4) == 0 {
		config.MaxVersion = tls.VersionTLS12
		if random.Intn(10) == 0 {
			config.CipherSuites = []uint16{tls.TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA}
		}
	}
	if random.Intn(8) == 0 {
		config.Certificates = []tls.Certificate{certificate}
	}
	return config
}

func visit(random *rand.Rand, certificate tls.Certificate, id string) string {
	// Many source addresses, so that sockets in TIME_WAIT do not exhaust the ports.
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 1, byte(1+random.Intn(250)))}}
	socket := must(dialer.Dial("tcp", "127.0.0.1:"+os.Args[1])).(*net.TCPConn)
	defer socket.Close()
	socket.SetDeadline(time.Now().Add(time.Minute))
	if random.Intn(2) == 0 {
		socket.SetLinger(0)
	}
	aborting := &abortingConn{socket, random, random.Intn(12)}
	stage, err := converse(tls.Client(aborting, randomConfig(random, certificate)), id)
	if err != nil && aborting.callsLeft >= 0 {
		log.Fatalf("%s: %v", stage, err)
	}
	return stage
}

func main() {
	count, seed := must(strconv.Atoi(os.Args[2])), must(strconv.Atoi(os.Args[3]))
	certificate := must(tls.LoadX509KeyPair(os.Args[4], os.Args[5]))
	stages := map[string]int{}
	var lock sync.Mutex
	var running sync.WaitGroup
	for first := 0; first < concurrency; first++ {
		running.Add(1)
		go func(first int) {
			defer running.Done()
			random := rand.New(rand.NewSource(int64(seed*concurrency + first)))
			for index := first; index < count; index += concurrency {
				stage := visit(random, certificate, fmt.Sprintf("%08d", index))
				lock.Lock()
				stages[stage]++
				lock.Unlock()
			}
		}(first)
	}
	running.Wait()
	json.NewEncoder(os.Stdout).Encode(stages)
}
